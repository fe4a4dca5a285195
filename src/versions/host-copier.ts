/** How a host offers its copier to migrations (SPEC H8). Bundles contain this symbol, so its meaning must never change. */
import type { LinkState } from './author-api.ts'

export const HOST_COPIER = Symbol.for('upstart-peer.host-copier')

/** The function adds the files of one directory to another, and returns what the copy could not keep. */
export type WithCopier = LinkState & { [HOST_COPIER]?: (from: string, to: string) => string[] }
