import { Options } from "./client.jsx";
import { visible } from "./format.js";
import { href, useFilters } from "./hooks.js";
import { Field, More, Page, Scroll, Search, Text } from "./parts.jsx";
import { Count, Th, useTable } from "./table.tsx";

const columns = { filter: (s) => s.filter, client: (s) => s.client, qos: (s) => s.qos };

export function Subscriptions({ route }) {
  const { filters, type } = useFilters(route);
  const list = useTable("subscriptions", { filter_prefix: filters.filter, prefix: filters.client }, columns);
  return (
    <Page title="Subscriptions" intro="Who gets which messages." actions={<button onClick={list.reload}>Refresh</button>}>
      <form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
        <Field label="Topic Filter begins with" class="wide">
          <Search value={filters.filter} onInput={(e) => type({ filter: e.target.value })} />
        </Field>
        <Field label="Client Identifier begins with" class="wide">
          <Text value={filters.client} onInput={(e) => type({ client: e.target.value })} />
        </Field>
      </form>
      <Count table={list} one="subscription" />
      {list.items.length > 0 && <Scroll label="Subscriptions">
        <table>
          <thead><tr><Th table={list} by="filter">Topic Filter</Th><Th table={list} by="client">Client</Th><Th table={list} by="qos" class="number">QoS</Th><th scope="col" class="optional">Options</th></tr></thead>
          <tbody>{list.items.map((s) => (
            <tr key={`${s.client}\n${s.filter}`}>
              <th scope="row" class="id">{visible(s.filter)}</th>
              <td class="id"><a href={href("clients", s.client)}>{visible(s.client)}</a></td>
              <td class="number">{s.qos}</td>
              <td class="optional"><Options of={s} /></td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      <More list={list} none="No subscription matches." />
    </Page>
  );
}
