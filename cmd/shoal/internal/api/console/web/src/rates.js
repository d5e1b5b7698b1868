// present sums up a figure of the nodes that is no counter.
export const present = (members, figure) => members.reduce((sum, m) => sum + (m.figures?.[figure] ?? 0), 0);
