/** What only a running peer knows and a backup or an export needs (SPEC D34, Z13). The peer keeps it in its store, which both of them read. */

export const HINTS_KEY = 'peer-hints'

export interface PeerHints {
  /** The data directory as the peer sees it. The other paths mean the same to another process only if this one does. */
  data: string
  /** The name of a file in a backup → its absolute path. */
  files: Record<string, string>
  /** Its `--proxy` listeners, by which clients reach its programs. */
  proxy: readonly string[]
  /**
   * The bundles that this peer does not need and that a connected peer holds completely. They count only in the incarnation that found them,
   * because an earlier release that runs afterwards does not update the hints.
   */
  spare?: { bundles: string[]; incarnation: number }
}
