import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { href, type Route, type RouteParams } from "./hooks.js";

// Groups has the views of each group by their names in links. A view begins with its title.
type Groups = Record<string, Record<string, [string, ...unknown[]]>>;

interface Props {
  groups: Groups;
  isOffered: (view: string) => boolean;
  route: Route;
  // params are those of some links, by their view.
  params: Record<string, RouteParams>;
  children: ComponentChildren;
}

// Menu is always open on a wide screen. On a narrow one, a button opens it.
export function Menu({ groups, isOffered, route, params, children }: Props): VNode {
  const [open, setOpen] = useState(false);
  useLayoutEffect(() => setOpen(false), [route]);
  return (
    <>
      <button class="menu-button" aria-expanded={open} aria-controls="menu" onClick={() => setOpen(!open)}>Menu</button>
      <div id="menu" class={open ? "open" : ""}>
        <nav aria-label="Views">
          {Object.entries(groups).map(([group, views]) => (
            <div key={group} role="group" aria-labelledby={`menu-${group}`}>
              <span id={`menu-${group}`}>{group}</span>
              {Object.entries(views).filter(([name]) => isOffered(name)).map(([name, [title]]) => (
                <a key={name} href={href(name, undefined, params[name])} aria-current={route.view === name ? "page" : undefined} onClick={() => setOpen(false)}>{title}</a>
              ))}
            </div>
          ))}
        </nav>
        {children}
      </div>
    </>
  );
}
