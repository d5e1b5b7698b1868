import { get } from "./api.js";
import { plural, visible } from "./format.js";
import { href, usePoll } from "./hooks.js";
import { Badge, Field, Notice, Page, Scroll, Stale, Text } from "./parts.jsx";
import { moment } from "./plot.tsx";
import { Prose } from "./text.tsx";

const intro = "Why do messages not arrive? Name a client, a topic or both. All nodes are asked for what they know.";

// harmless are the reasons for which nothing has to be done.
const harmless = new Set(["nothing_missing", "waits_for_client", "waits_for_window", "unacknowledged"]);
// These state a fact about a client or a topic alone, which does not prove that messages arrive.
const neutral = new Set(["connected", "published"]);

// Explain is a form. The question is in the URL, so that it can be sent to somebody else.
export function Explain({ route }) {
  const { client, topic, at } = route.params;
  const ask = (e) => {
    e.preventDefault();
    const asked = Object.fromEntries(new FormData(e.target));
    location.hash = href("explain", undefined, { ...asked, at: asked.at && new Date(asked.at).toISOString().replace(/\.\d+/, "") });
  };
  return (
    <Page title="Explain" intro={intro}>
      <form class="filters" onSubmit={ask}>
        <Field label="Client Identifier" class="wide"><Text name="client" value={client} /></Field>
        <Field label="Topic" class="wide"><Text name="topic" value={topic} /></Field>
        <Field label="Around this time"><input name="at" type="datetime-local" defaultValue={at && local(at)} /></Field>
        <button class="primary">Find the cause</button>
      </form>
      {(client || topic) && <Answer key={JSON.stringify(route.params)} question={{ client, topic, at }} />}
    </Page>
  );
}

// local returns a time in the form that the field wants: in the browser's time zone.
function local(at) {
  const t = new Date(at);
  return Number.isNaN(t.getTime()) ? "" : new Date(t.getTime() - t.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

function Answer({ question }) {
  const { data: x, error, at } = usePoll((signal) => get("explain", { ...question, time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone }, signal), 10_000, []);
  if (!x && !error) return <p class="muted" role="status">Asking the nodes…</p>;
  return (
    <>
      <Stale error={error} at={at} />
      {x && <>
        <Notice tone={harmless.has(x.reason) ? "good" : neutral.has(x.reason) ? "plain" : "warn"}>
          <p><b><Prose text={x.verdict} /></b></p>
          {x.todo && <p><Prose text={x.todo} /></p>}
        </Notice>
        <h2>{question.topic ? "The way of a message" : "What the nodes know"}</h2>
        <dl class="facts steps">
          {x.steps.map((s) => [<dt key={s.about}>{s.about[0].toUpperCase() + s.about.slice(1)}</dt>, <dd key={`${s.about} text`}><Prose text={s.text} /></dd>])}
        </dl>
        {x.messages.length > 0 && <>
          <h2 id="fates">The latest messages</h2>
          <Scroll label="The latest messages">
            <table aria-labelledby="fates">
              <thead><tr><th scope="col">Time</th><th scope="col">Fate</th><th scope="col">Why</th><th scope="col" class="optional">Node</th><th scope="col" class="optional">Publisher</th></tr></thead>
              <tbody>{x.messages.map((m, i) => (
                <tr key={i}>
                  <td>{m.time ? moment(Date.parse(m.time)) : "now"}</td>
                  <td><Badge tone={m.time && m.fate !== "acknowledged" ? "bad" : ""}>{m.fate}</Badge>{m.count > 1 && ` ${plural(m.count, "message")}`}</td>
                  <td>{m.why}</td>
                  <td class="optional">{m.node}</td>
                  <td class="optional id">{m.publisher && visible(m.publisher)}</td>
                </tr>
              ))}</tbody>
            </table>
          </Scroll>
        </>}
        {x.client && <p class="more"><a href={href("clients", x.client)}>Show this client</a></p>}
      </>}
    </>
  );
}
