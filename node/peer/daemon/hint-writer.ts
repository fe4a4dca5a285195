/**
 * Maintains the hints that backups and exports read from the store, such as file paths and spare bundles (SPEC D34).
 *
 * Piece announcements do not reveal which bundles other peers hold, because a peer that has a complete bundle is not told about
 * new holders or removals. Each peer therefore lists in its annex the bundles that it keeps only for other peers.
 *
 * A backup omits such a bundle only if a connected neighbour with a lower rank also lists it. Without the ranks, two peers would
 * each rely on the other, and the bundle would be in neither backup.
 */
import { resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { attempt, Refusal } from '../../../src/errors.ts'
import { neededBundles } from '../../../src/overlay/bundles/needed-bundles.ts'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import { MAX_KEPT_BUNDLES } from '../../../src/overlay/protocol/annex.ts'
import { hash53 } from '../../../src/overlay/protocol/record-signing.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import { repeat } from '../../base/os/repeating.ts'
import { HINTS_KEY, type PeerHints } from '../store/peer-hints.ts'
import type { LocalListeners } from './calls/local-listeners.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

const POLL_MS = 10_000

type HintWriterInit = Pick<Resources, 'options' | 'store'> &
  Pick<RunningCore, 'core' | 'post'> & { listeners: Pick<LocalListeners, 'configured'> }

/**
 * Returns the log entries whose bundles this peer holds in full but does not need. It returns no entries during a fork, because
 * a version number then does not identify a bundle.
 */
function findKept({ log, removed, objects, pieces }: PeerQueries): Entry[] {
  if (log.fork.length > 0) return []
  const needed = neededBundles({ log, removed }, objects.values())
  return log.chain.filter(({ manifest: { bundle } }) => {
    const [held, all] = pieces.pieceCounts(bundle.sha256)
    return !needed.has(bundle.sha256) && held > 0 && held === all
  })
}

/** Returns a peer's rank among the holders of a bundle. Ranks differ between bundles, so that no peer has to back up all of them. */
const rank = (sha256: string, peer: string): number => hash53(`${sha256}/${peer}`)

/** Returns the hashes of the bundles in `kept` that a backup of this peer may omit. */
export function findSpareBundles(core: PeerQueries, kept: readonly Entry[]): string[] {
  const { neighbours, statements } = core
  const staying = neighbours
    .all()
    .filter((peer) => neighbours.isConnected(peer) && statements.leaveOrders(peer).length === 0)
  const isSpare = ({ version, manifest: { bundle } }: Entry): boolean =>
    staying.some(
      (peer) => core.annexOf(peer).keeps?.includes(version) && rank(bundle.sha256, peer) < rank(bundle.sha256, core.id)
    )
  return kept.filter(isSpare).map(({ manifest }) => manifest.bundle.sha256)
}

/** Updates the hints periodically. Returns a function that stops the updates. */
export function keepPeerHints({ core, post, options, store, listeners }: HintWriterInit): () => void {
  // A program that embeds a peer does not have the files that are listed here.
  const named = { 'peer.yaml': options.source?.file, 'root.json': options.root, 'peer.ticket': options.ticket }
  const given = options.sources?.size ? Object.entries(named) : []
  const files = Object.fromEntries(given.flatMap(([name, path]) => (path == null ? [] : [[name, resolve(path)]])))
  let written: PeerHints | undefined
  const update = (): void => {
    // Once a peer has left its fleet, its hints are no longer updated.
    if (core.isAway) return
    const kept = findKept(core)
    const keeps = kept.length === 0 ? undefined : kept.slice(-MAX_KEPT_BUNDLES).map(({ version }) => version)
    if (!isDeepStrictEqual(keeps, core.annexOf(core.id).keeps)) post({ type: 'annex', fields: { keeps } })
    const spare = { bundles: findSpareBundles(core, kept), incarnation: core.view.get(core.id)?.incarnation ?? 0 }
    const hints = {
      data: options.data,
      files,
      proxy: listeners.configured.proxy,
      labels: core.labels,
      watchesFiles: true as const,
      ...(spare.bundles.length === 0 ? {} : { spare })
    }
    if (isDeepStrictEqual(hints, written)) return
    const outcome = attempt(() => store.commit({ put: [[HINTS_KEY, hints]], delete: [] }))
    // The disk is full, which the peer reports elsewhere. The next poll tries again.
    if (!(outcome instanceof Refusal)) written = hints
  }
  update()
  return repeat(POLL_MS, update)
}
