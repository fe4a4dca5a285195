/**
 * The key under which a host offers its file copier to migrations (SPEC H8). Bundles contain this symbol, so its meaning must
 * never change.
 */
import type { LinkState } from './author-api.ts'

export const HOST_COPIER = Symbol.for('upstart-peer.host-copier')

/**
 * A state with the host's copier. The copier adds the files of one directory to another, and returns warnings about anything
 * that it could not preserve.
 */
export type WithCopier = LinkState & { [HOST_COPIER]?: (from: string, to: string) => string[] }
