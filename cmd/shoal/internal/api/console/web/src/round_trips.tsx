import type { VNode } from "preact";
import { figure } from "./numbers.ts";
import type { Member } from "./model.ts";
import { Scroll } from "./parts.jsx";

const milliseconds = (ms?: number): string => (ms === undefined ? "–" : `${figure(Number(ms.toFixed(1)))} ms`);

// RoundTrips shows how far the nodes that answer are from each other.
export function RoundTrips({ members }: { members: Member[] }): VNode | null {
  const up = members.filter((m) => m.state === "up");
  if (up.length < 2 || !up.some((m) => m.round_trips_ms)) return null;
  return (
    <section class="round-trips">
      <h2 id="round-trips">Round trips between nodes</h2>
      <Scroll label="The shortest recent round trips">
        <table aria-labelledby="round-trips">
          <thead><tr><th scope="col">From</th>{up.map((to) => <th key={to.node} scope="col" class="number">To {to.node}</th>)}</tr></thead>
          <tbody>{up.map((from) => (
            <tr key={from.node}>
              <th scope="row">{from.node}</th>
              {up.map((to) => <td key={to.node} class="number">{milliseconds(from.round_trips_ms?.[to.node])}</td>)}
            </tr>
          ))}</tbody>
        </table>
      </Scroll>
    </section>
  );
}
