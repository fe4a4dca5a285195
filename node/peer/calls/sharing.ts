/**
 * Whether the peers that run a class have the same data (SPEC N29). `pack` records the author's declaration in a file of the
 * bundle.
 */
import { z } from 'zod'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'

export const ROUTING_FILE = 'upstart-routing.json'

/**
 * - `separate`: each peer has its own data.
 * - `interchangeable`: any member of a group can serve any call. The peers without a group count as one group.
 * - `replicated`: the same, except that a peer without a group has its own data.
 * - `stateless`: an application without `data`, whose requests any peer can serve.
 * - `unknown`: the declaration cannot be read here.
 */
export type Sharing = 'separate' | 'interchangeable' | 'replicated' | 'stateless' | 'unknown'

/** Unknown fields are ignored, so that later releases can add some. */
const fileSchema = z.object({ classes: z.record(z.string(), z.object({ interchangeable: z.boolean() })) })

export type RoutingFile = z.infer<typeof fileSchema>

/** @param text the routing file, null if the bundle has none, or undefined if the bundle is not available */
export function readSharing(upgrade: Pick<ClassUpgrade, 'to' | 'interface'>, text: string | null | undefined): Sharing {
  const classes = typeof text === 'string' ? fileSchema.safeParse(tryParseJson(text)).data?.classes : undefined
  const declared = classes?.[upgrade.to]?.interchangeable
  if (declared === false) return 'separate'
  // Every release has given this method to the subclasses of `Replicated`.
  if (Object.hasOwn(upgrade.interface.methods, 'replicaVote')) return 'replicated'
  if (declared === true) return 'interchangeable'
  return classes === undefined && text !== null ? 'unknown' : 'separate'
}

/** Whether the other members of a peer's group have that peer's data. */
export const sharesData = (sharing: Sharing, group: string | null): boolean =>
  sharing === 'interchangeable' || sharing === 'stateless' || (sharing === 'replicated' && group !== null)

/** Returns true if a write to any peer of these groups is known to be readable on all of them. */
export const haveSameData = (sharing: Sharing, groups: readonly (string | null)[]): boolean =>
  sharing === 'stateless' || groups.every((group) => sharesData(sharing, group) && group === groups[0])
