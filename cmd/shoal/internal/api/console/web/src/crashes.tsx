// What may have been lost with nodes, and whose counts are missing. shoal cluster drops says the same.
import type { VNode } from "preact";
import { count, list } from "./format.js";
import type { Crash } from "./model.ts";
import { Notice, Scroll } from "./parts.jsx";
import { moment } from "./plot.tsx";

const ends: Record<Crash["how"], string> = { crashed: "It crashed shortly after", stopped: "It was stopped", down: "It does not answer" };

export const MissingCounts = ({ nodes }: { nodes: string[] }): VNode | null => (nodes.length === 0 ? null
  : <Notice>The counts of {nodes.length === 1 ? "node" : "nodes"} {list(nodes)} are missing, because {nodes.length === 1 ? "it does" : "they do"} not answer.</Notice>);

export const Crashes = ({ crashes }: { crashes: Crash[] }): VNode | null => (crashes.length === 0 ? null : (
  <section class="crashes">
    <h2 id="crashes">Crashes of the last week</h2>
    <p>
      What clean sessions had not acknowledged, and QoS 0 on its way, may have been lost with these nodes. Such losses cannot be counted,
      except for what a node dropped while it was being stopped. Persistent sessions keep their messages of QoS 1 and 2.
    </p>
    <Scroll label="Crashes">
      <table aria-labelledby="crashes">
        <thead><tr><th scope="col">Node</th><th scope="col">Last known to run</th><th scope="col">Then</th><th scope="col" class="number">Unacknowledged messages</th></tr></thead>
        <tbody>{[...crashes].reverse().map((c) => (
          <tr key={c.node + c.time}>
            <th scope="row">{c.node}</th><td>{moment(Date.parse(c.time))}</td><td>{ends[c.how]}</td>
            <td class={`number ${c.messages ? "bad" : "muted"}`}>{c.messages ? count(c.messages) : "not known"}</td>
          </tr>
        ))}</tbody>
      </table>
    </Scroll>
  </section>
));
