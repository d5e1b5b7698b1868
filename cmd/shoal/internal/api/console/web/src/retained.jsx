import { bytes, seconds, visible } from "./format.js";
import { href, useFilters } from "./hooks.js";
import { expires } from "./message.jsx";
import { Field, More, Page, Scroll, Search } from "./parts.jsx";
import { shown } from "./decode.ts";
import { usePreviews } from "./previews.ts";
import { Count, Th, useTable } from "./table.tsx";

const columns = { topic: (m) => m.topic, age: (m) => m.age_seconds, size: (m) => m.bytes, qos: (m) => m.qos, expires: (m) => m.expires_seconds };

export function Retained({ route }) {
  const { filters, type } = useFilters(route);
  const list = useTable("retained", { filter: filters.filter, all: true }, columns);
  const valueOf = usePreviews(list.items.map((m) => m.topic), list.at);
  const hasValues = list.items.some((m) => valueOf(m.topic)?.preview); // not for a role that may not read them
  return (
    <Page title="Retained" intro="The cluster keeps the last retained message of each topic for new subscribers." actions={<button onClick={list.reload}>Refresh</button>}>
      <form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
        <Field label="Topic Filter" class="wide">
          <Search placeholder="all topics" value={filters.filter} onInput={(e) => type({ filter: e.target.value })} />
        </Field>
        <p class="hint"><code>+</code> stands for one level of a topic, and <code>#</code> at the end for all that follow.</p>
      </form>
      <Count table={list} one="retained message" />
      {list.items.length > 0 && <Scroll label="Retained messages">
        <table>
          <thead>
            <tr>
              <Th table={list} by="topic">Topic</Th>{hasValues && <th scope="col">Value</th>}<Th table={list} by="age" class="number">Age</Th><Th table={list} by="size" class="number">Size</Th>
              <Th table={list} by="qos" class="number optional">QoS</Th><Th table={list} by="expires" class="optional">Expires</Th>
            </tr>
          </thead>
          <tbody>{list.items.map((m) => (
            <tr key={m.topic}>
              <th scope="row" class="id"><a href={href("retained", m.topic)}>{visible(m.topic)}</a></th>
              {hasValues && <td class="id">{shown(valueOf(m.topic)?.preview ?? "", 80)}</td>}
              <td class="number">{seconds(m.age_seconds)}</td>
              <td class="number">{bytes(m.bytes)}</td>
              <td class="number optional">{m.qos}</td>
              <td class="optional muted">{expires(m)}</td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      <More list={list} none="No retained message matches." />
    </Page>
  );
}
