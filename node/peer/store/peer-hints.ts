/** Information that only a running peer knows but that backups and exports need (SPEC D34). The peer saves it in its store. */

export const HINTS_KEY = 'peer-hints'

export interface PeerHints {
  /**
   * The path of the data directory as the peer sees it. Another process can trust the other paths only if this path leads to
   * the same directory, which may not be the case with containers.
   */
  data: string
  /** Maps the name of each configuration file in a backup to its absolute path. */
  files: Record<string, string>
  /** The peer's `--proxy` listeners, through which clients reach its programs. */
  proxy: readonly string[]
  /** The peer's labels, which select its workers. Releases up to 0.5.0 omit this field. */
  labels?: Readonly<Record<string, string>>
  /** Whether the peer remembers where the open files of its objects belong, so that it has to be asked before a copy (SPEC D44). */
  watchesFiles?: true
  /**
   * The bundles that this peer does not need and that another peer includes in its backups. The list is valid only for the
   * incarnation that wrote it, because the peer may later run an earlier release, which does not update the hints.
   */
  spare?: { bundles: string[]; incarnation: number }
}
