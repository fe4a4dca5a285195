/** What `deploy` asks a peer about the stray files of an application, and what the sandboxed search responds (SPEC C68). */

/** The paths and patterns of the release that is to be built. */
export interface StrayRules {
  data: string[]
  scratch: string[]
}

export interface StrayFiles {
  /** The first of the files, with their sizes. */
  files: { path: string; bytes: number }[]
  /** The directories of `data` in whose place this host has a file. */
  notDirectories?: string[] | undefined
  /** What the upgrade would fail with, if there are any. */
  problem?: string | undefined
  fix?: string | undefined
}
