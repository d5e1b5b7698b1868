import { useState } from "preact/hooks";
import { remove } from "./api.js";
import { Ban } from "./ban.tsx";
import { seconds, visible } from "./format.js";
import { Confirm, More, Page, Scroll } from "./parts.jsx";
import { may } from "./role.ts";
import { sameBan } from "./same.ts";
import { Count, Th, useTable } from "./table.tsx";
import { exact } from "./text.tsx";

const columns = { banned: (b) => b.client ?? b.address ?? b.user, node: (b) => b.node, ends: (b) => b.ends_seconds };

const reasons = { address_rate: "connected too often", failed_logins: "too many failed logins", flapping: "connected and disconnected too often" };

// end ends all bans of what a row names, so it takes the rows that the user has seen.
async function end({ ban, seen }) {
  const kind = ["client", "address", "user"].find((k) => ban[k]);
  const who = { [kind]: ban[kind] };
  await sameBan(who, seen.find((b) => b.limit === "operator" && b[kind] === ban[kind]));
  return remove("bans", who);
}

// Bans lists whom operators have banned, and whom the nodes have banned by themselves.
export function Bans() {
  const list = useTable("bans", {}, columns);
  const [banning, setBanning] = useState(false);
  const [asked, setAsked] = useState();
  const what = (b) => exact(b.client ?? b.address ?? b.user);
  const reason = (b) => (b.limit === "operator" ? `${b.by} has banned ${b.user ? "this user" : "it"}${b.reason ? `: ${visible(b.reason)}` : ""}` : reasons[b.limit] ?? b.limit);
  return (
    <Page title="Bans" intro="A node bans clients and addresses for a while if they exceed a limit. Operators ban them on all nodes." actions={<><button onClick={list.reload}>Refresh</button>{may("operate") && <button onClick={() => setBanning(true)}>Ban…</button>}</>}>
      <Count table={list} one="ban" />
      {list.items.length > 0 && <Scroll label="Bans">
        <table>
          <thead><tr><Th table={list} by="banned">Banned</Th><th scope="col">Reason</th><Th table={list} by="node" class="optional">Node</Th><Th table={list} by="ends" class="number">Ends in</Th><th scope="col"><span class="hidden">Actions</span></th></tr></thead>
          <tbody>{list.items.map((b) => (
            <tr key={[b.node, b.limit, b.address, b.client, b.user].join("\n")}>
              <th scope="row" class="id">{what(b)}{b.client && b.address && <small> at {b.address}</small>}</th>
              <td>{reason(b)}</td>
              <td class="optional">{b.node ?? "all"}</td>
              <td class="number">{b.ends_seconds ? seconds(b.ends_seconds) : "never"}</td>
              <td class="number">{may("operate") && <button class="quiet" onClick={() => setAsked({ ban: b, seen: list.items })} aria-label={`End the ban of ${what(b)}`}>End…</button>}</td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      <More list={list} none="Nobody is banned." />
      {banning && <Ban close={() => (setBanning(false), list.reload())} />}
      {asked && (
        <Confirm title="End this ban?" action="End the ban" close={() => (setAsked(), list.reload())} run={() => end(asked)}>
          <p><span class="id">{what(asked.ban)}</span> may connect to all nodes again.</p>
        </Confirm>
      )}
    </Page>
  );
}
