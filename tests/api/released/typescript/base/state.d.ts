export type State = "new" | "running" | "rebalancing" | "closing" | "closed";
