// The cluster's list of problems, and the badge that sums it up. The nodes judge; the console only adds
// whether their answer is current.
import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { get } from "./api.js";
import { shown } from "./decode.ts";
import { clock, count, plural, seconds } from "./format.js";
import { href, usePoll } from "./hooks.js";
import type { Health as HealthReport, HealthParty, HealthProblem } from "./model.ts";
import { ownTenant } from "./role.ts";
import { Badge, Notice, type Tone } from "./parts.jsx";
import { date, Prose } from "./text.tsx";

export interface Health {
  // report is the last answer, and at is when it came.
  report?: HealthReport;
  at?: number;
  // unknown says why there is no current report.
  unknown?: string;
}

const askEvery = 3000;
// A frozen node causes no error for long, and a hidden tab does not ask. So an answer also ends by its age.
const validFor = 10_000;

// useHealth has no report for the user of a tenant.
export function useHealth(): Health {
  const { data, error, at } = usePoll(async (signal) => (ownTenant() ? undefined : get("health", {}, signal)), askEvery, []);
  const [expired, setExpired] = useState<number>();
  useLayoutEffect(() => {
    if (at === undefined) return;
    const check = (): void => setExpired(Math.abs(Date.now() - at) > validFor ? at : undefined);
    const timer = setInterval(check, 500); // a single timeout would pause while the computer sleeps
    document.addEventListener("visibilitychange", check);
    return () => {
      clearInterval(timer);
      document.removeEventListener("visibilitychange", check);
    };
  }, [at]);
  return { report: data, at, unknown: error?.message ?? (at !== undefined && expired === at ? "the node's answer is overdue" : undefined) };
}

const isHealthy = ({ report, unknown }: Health): boolean => unknown === undefined && report?.status === "healthy" && report.complete;

function verdict(health: Health): [Tone, string] {
  const { report, unknown } = health;
  if (unknown !== undefined) return ["bad", "Health unknown"];
  if (!report) return ["", "Checking…"];
  if (isHealthy(health)) return ["good", "Healthy"];
  const urgent = report.problems.filter((p) => p.severity !== "notice").length;
  return [report.status === "warning" ? "warn" : "bad", urgent ? plural(urgent, "problem") : "Health unknown"];
}

export function HealthBadge({ health }: { health: Health }): VNode {
  const [tone, text] = verdict(health);
  return <a class={`health ${tone}`} href={href("overview")} aria-live="polite">{text}</a>;
}

// HealthUnknown says that what the page shows of the report is old.
export const HealthUnknown = ({ health: { unknown, at } }: { health: Health }): VNode | null => (unknown === undefined ? null
  : <Notice tone="bad"><b>The cluster's health is unknown:</b> {unknown}.{at !== undefined && ` This page shows the state at ${clock(at)}.`}</Notice>);

export function Problems({ health }: { health: Health }): VNode {
  const { report, unknown } = health;
  return (
    <section class="problems">
      <h2>Problems of the cluster</h2>
      {isHealthy(health) ? <Notice tone="good"><b>No problem of the cluster needs action.</b> This says nothing about the readings of your devices.</Notice>
        : !report?.problems.length && <p class="muted">{report || unknown !== undefined ? "Unknown." : "Asking the nodes…"}</p>}
      <ProblemList problems={report?.problems ?? []} />
    </section>
  );
}

const current = (health: Health): HealthProblem[] => (health.unknown === undefined ? health.report?.problems ?? [] : []);

// ProblemsOf shows the current problems that name one thing.
export function ProblemsOf({ health, kind, name }: { health: Health; kind: string; name: string }): VNode {
  return <ProblemList problems={current(health).filter((p) => p.affected?.some((a) => a.kind === kind && a.name === name))} />;
}

// DrainedNodes says which nodes are drained, and whether they still have clients.
export const DrainedNodes = ({ health }: { health: Health }): VNode => <ProblemList problems={current(health).filter((p) => p.kind === "node_drained")} />;

const tones: Record<string, Tone> = { critical: "bad", warning: "warn" };

const ProblemList = ({ problems }: { problems: HealthProblem[] }): VNode | null => (problems.length === 0 ? null : (
  <ul class="problem-list">
    {problems.map((p, i) => (
      <li key={i} class="card problem" data-severity={p.severity}>
        <header><Badge tone={tones[p.severity]}>{p.severity}</Badge><p><Prose text={p.summary} /></p></header>
        <dl class="facts">
          <dt>Since</dt><dd>{date(p.since)} <span class="muted">({seconds(p.since_seconds)})</span></dd>
          {Boolean(p.affected?.length) && <>
            <dt>Affects</dt>
            <dd>{p.affected?.map((a, n) => <>{n > 0 && ", "}<AffectedLink {...a} /></>)}{p.more_affected ? ` and at least ${count(p.more_affected)} more` : ""}</dd>
          </>}
          <dt>What to do</dt><dd><Prose text={p.action} /></dd>
        </dl>
      </li>
    ))}
  </ul>
));

function AffectedLink({ kind, name = "" }: HealthParty): VNode {
  if (kind === "cluster") return <>the whole cluster</>;
  const page = { client: href("clients", name), connector: href("connectors", name), history: href("histories", name), user: href("users", name), node: href("cluster"), shard: href("cluster") }[kind];
  return <>{kind !== "shard" && `${kind} `}{page ? <a class="id" href={page}>{shown(name)}</a> : <span class="id">{shown(name)}</span>}</>;
}

// The browser's clock may be wrong. A smaller difference from the node's may be the age of its answer.
const maxClockError = 10_000;

export function clusterTime({ report, at }: Health): number {
  const error = report && at ? at - Date.parse(report.time) : 0;
  return Date.now() - (Math.abs(error) > maxClockError ? error : 0);
}
