/** How often a peer tells its dashboards that it is alive. The page bundles this file, so it imports nothing. */
export const HEARTBEAT_MS = 5_000
