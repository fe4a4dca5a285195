/**
 * Whether the peers that run a class have the same data (SPEC N29). `pack` records the author's declaration in a file of the
 * bundle, because earlier releases reject a manifest with unknown fields.
 */
import { z } from 'zod'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'

export const ROUTING_FILE = 'upstart-routing.json'

/**
 * - `separate`: each peer has its own data.
 * - `interchangeable`: any member of a group can serve any call. The peers without a group count as one group.
 * - `replicated`: the same, except that a peer without a group has its own data.
 * - `undeclared`: an earlier release packed the version, so its author could not say.
 * - `unknown`: the declaration cannot be read here.
 */
export type Sharing = 'separate' | 'interchangeable' | 'replicated' | 'undeclared' | 'unknown'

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
  return classes === undefined && text !== null ? 'unknown' : 'undeclared'
}

/** A peer that runs a class, with the declaration of the version that it runs. */
export interface DataHolder {
  group: string | null
  sharing: Sharing
}

export const sharesData = ({ group, sharing }: DataHolder): boolean =>
  sharing === 'interchangeable' || (sharing === 'replicated' && group !== null)

/** Returns true unless a write to any one of these peers is known to be readable on all of them. */
export const haveSeparateData = (holders: readonly DataHolder[]): boolean =>
  holders.length > 1 && !holders.every((one) => sharesData(one) && one.group === holders[0]!.group)

export const describeUntargetedWrite = (className: string, method: string): string =>
  `${className}.${method} was called without a target, but the peers that run ${className} are not known to share their data, so a later call may not find this write`

export const DECLARE_INTERCHANGEABLE = {
  when: 'if the peers form one group and any member can serve any call',
  text: 'declare the class "interchangeable" in its next version (docs/tasks/clients.md)'
} as const
