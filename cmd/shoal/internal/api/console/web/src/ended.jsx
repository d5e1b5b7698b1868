import { get } from "./api.js";
import { clock, count, list, visible } from "./format.js";
import { href, usePoll } from "./hooks.js";
import { silentNodes, useCluster } from "./members.tsx";
import { Notice, Page, Scroll, Stale } from "./parts.jsx";
import { Th, useSort } from "./table.tsx";
import { exact } from "./text.tsx";

const columns = { last: (e) => Date.parse(e.time), client: (e) => e.client, user: (e) => e.user, why: (e) => e.why, node: (e) => e.node, times: (e) => e.times };

// Ended lists connections that ended or were refused lately, the newest first.
export function Ended() {
  const { data, error, at } = usePoll(async (signal) => (await get("ended", {}, signal)).items.reverse(), 5000, []);
  const table = useSort(data, columns);
  const silent = silentNodes(useCluster(5000).data);
  return (
    <Page title="Ended connections" intro="Connections that ended or were refused lately, and why. A node forgets them when it restarts.">
      <Stale error={error} at={at} />
      {silent.length > 0 && <Notice>There is no answer from {list(silent)}, so connections that ended there earlier are missing.</Notice>}
      {data?.length === 0 && <p class="muted">None.</p>}
      {data?.length > 0 && <Scroll label="Ended connections">
        <table>
          <thead><tr><Th table={table} by="client">Client</Th><Th table={table} by="user" class="optional">User</Th><Th table={table} by="why">Reason</Th><Th table={table} by="node" class="optional">Node</Th><Th table={table} by="times" class="number optional">Times</Th><Th table={table} by="last" class="number">Last</Th></tr></thead>
          <tbody>{table.items.map((e) => (
            <tr key={[e.time, e.node, e.client, e.address].join("\n")}>
              <th scope="row" class="id">{e.client ? <a href={href("clients", e.client)}>{exact(e.client)}</a> : "unknown"}{e.address && <small> at {e.address}</small>}</th>
              <td class="optional id">{e.user && visible(e.user)}</td>
              <td>{visible(e.why)}</td>
              <td class="optional">{e.node}</td>
              <td class="number optional">{count(e.times)}</td>
              <td class="number">{clock(Date.parse(e.time))}</td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
    </Page>
  );
}
