// The pages that the user of a tenant gets in place of the operator's.
import type { VNode } from "preact";
import { get } from "./api.js";
import { count } from "./format.js";
import { Filters, maxAge } from "./histories.tsx";
import { href, usePoll } from "./hooks.js";
import { Online } from "./overview.tsx";
import { Page, Scroll, Stale, Tile } from "./parts.jsx";
import { useHistories } from "./past.ts";
import { may, ownTenant } from "./role.ts";
import { SomeReadings } from "./some_readings.tsx";

export function TenantOverview(): VNode {
  const topics = usePoll((signal) => get("topics", { limit: 1 }, signal), 3000, []);
  const total = topics.data?.total;
  return (
    <Page title="Overview" intro={<>Tenant <b>{ownTenant()}</b></>}>
      <Stale error={topics.error} at={topics.at} />
      <dl class="tiles summary-tiles">
        <Online />
        <Tile label="Topics in use" value={total ? <a href={href("topics")}>{count(total.topics)}</a> : "–"} note={total && `${count(total.retained)} with a retained message`} />
        <Tile label="Messages a second" value={total ? count(Math.round(total.rate)) : "–"} />
      </dl>
      {may("read") && <SomeReadings view={{}} limit={12} />}
    </Page>
  );
}

export function TenantHistories(): VNode {
  const poll = useHistories();
  const items = poll.data?.items;
  return (
    <Page title="Histories" intro="A history keeps the messages of some topics, for charts, queries and replay. The operator adds and changes them.">
      <Stale error={poll.error} at={poll.at} />
      {items?.length === 0 && <p class="more muted" role="status">No history keeps your topics, so charts begin empty.</p>}
      {items && items.length > 0 && <Scroll label="Histories">
        <table>
          <thead><tr><th scope="col">Name</th><th scope="col">Topics</th><th scope="col">Maximum age</th></tr></thead>
          <tbody>{items.map((h) => (
            <tr key={h.name}><th scope="row" class="id">{h.name}</th><td><Filters topics={h.topics} /></td><td>{maxAge(h)}</td></tr>
          ))}</tbody>
        </table>
      </Scroll>}
    </Page>
  );
}
