/**
 * Finds data that the new version stores when new callers write, but not when old callers write. Typical causes are
 * a new index, or a changed entry that has no form.
 *
 * Such a fault does not depend on when the peer upgrades, so comparing two peers cannot reveal it. Instead, the same calls are
 * made once through the old version and once through the new version. Only the shapes of the results are compared, because
 * units may differ between the versions.
 */

import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { callText, type Finding, historyRows, responseText } from './findings.ts'
import { GeneratedArguments } from './generated-arguments.ts'
import {
  type ChainCall,
  type ChainMethod,
  type ChainSetup,
  INSTALLATION_SEED,
  type PairedHistory,
  perform,
  play,
  type Response
} from './paired-histories.ts'
import { isRecord } from './value-types.ts'

const MAX_WRITES = 3

/** Whether every valid call of the old method is also a valid call of the new method. */
const isAlike = (old: ChainMethod, next: ChainMethod): boolean =>
  old.name === next.name &&
  old.kind === next.kind &&
  old.parameters.length <= next.parameters.length &&
  next.parameters.every(({ type, isOptional }, at) =>
    at < old.parameters.length ? JSON.stringify(type) === JSON.stringify(old.parameters[at]!.type) : isOptional
  )

/** Describes a value without its numbers and strings. */
export function shapeOf(value: unknown): string {
  if (Array.isArray(value)) return value.length === 0 ? '[]' : `[${shapeOf(value[0])}]`
  if (isRecord(value)) {
    const names = Object.keys(value).filter((name) => value[name] !== undefined)
    return `{${names.sort().map((name) => `${name}:${shapeOf(value[name])}`)}}`
  }
  return value == null || value === 0 || value === false || Number.isNaN(value) ? 'empty' : typeof value
}

const prefixOf = (key: string): string => /^[^/:]*[/:]?/.exec(key)![0]

/** Describes an entry or field that `next` has and `old` lacks, or returns undefined if there is none. */
export function describeMissing(
  old: Readonly<Record<string, Value>>,
  next: Readonly<Record<string, Value>>
): string | undefined {
  const prefixes = new Set(Object.keys(old).map(prefixOf))
  for (const [key, value] of Object.entries(next)) {
    if (!prefixes.has(prefixOf(key))) return `the entry ${JSON.stringify(key)}`
    const stored = old[key]
    if (stored === undefined || !isRecord(value)) continue
    const field = Object.keys(value).find((name) => value[name] !== undefined && !Object.hasOwn(Object(stored), name))
    if (field !== undefined) return `the field ${JSON.stringify(field)} of the entry ${JSON.stringify(key)}`
  }
  return undefined
}

async function playAndList(setup: ChainSetup, { first, steps }: PairedHistory) {
  const peer = setup.open()
  const responses: Response[] = []
  try {
    if ((await peer.move(first, INSTALLATION_SEED)).kind === 'none') return undefined
    for (const step of steps) {
      responses.push(await perform(peer, step, 0))
      if (responses.at(-1)!.kind === 'none') return undefined
    }
    return { responses, entries: peer.entries() }
  } finally {
    await peer.close()
  }
}

async function compareVersions(
  setup: ChainSetup,
  writes: readonly ChainCall[],
  reads: readonly ChainCall[]
): Promise<Finding | undefined> {
  const { target, versions } = setup
  const upgrade = { do: 'move', levels: [target, target], seed: 1 } as const
  const old = { first: target - 1, steps: [...writes, upgrade, ...reads] }
  const next = { first: target, steps: [...writes.map((call) => ({ ...call, level: target })), upgrade, ...reads] }
  const one = await playAndList(setup, old)
  const other = await playAndList(setup, next)
  if (one === undefined || other === undefined) return undefined
  const [oldShapes, newShapes] = [one, other].map(({ responses }) =>
    responses.map((got) => (got.kind === 'value' ? shapeOf(got.value) : got.kind))
  ) as [string[], string[]]
  // If the versions respond differently to a write, the method's meaning has changed and the states cannot be compared.
  if (writes.some((_, at) => oldShapes[at] !== newShapes[at])) return undefined
  const lack = describeMissing(one.entries, other.entries)
  const read = reads.find((_, at) => oldShapes[writes.length + 1 + at] !== newShapes[writes.length + 1 + at])
  if (lack === undefined || read === undefined) return undefined
  if (reads.length > 1) return await compareVersions(setup, writes, [read])
  for (let at = 0; writes.length > 1 && at < writes.length; at++) {
    const shorter = await compareVersions(setup, writes.toSpliced(at, 1), reads)
    if (shorter !== undefined) return shorter
  }
  const from = versions[target - 1]!.version
  const to = versions[target]!.version
  const names = [...new Set(writes.map(({ method }) => method.name))]
  return {
    severity: 'different',
    rule: 'stored',
    text: `${names.join(', ')} at version ${to} stores ${lack}, which is missing if the same call is made at version ${from}. ${callText(setup, read)} then returns ${responseText(one.responses.at(-1))} instead of ${responseText(other.responses.at(-1))}`,
    history: historyRows(setup, old, [one.responses]),
    fix: 'If an entry has changed, describe the change in the class\'s "form". If this is a new index, build it in the migration and make the adapter for old callers update it.',
    declare: [read.method.name]
  }
}

/**
 * Searches short histories for a missed write.
 * @param isCallable whether a method may be called
 * @returns the first finding, shrunk to as few writes as possible
 */
export async function findMissedWrites(
  setup: ChainSetup,
  draws: Generator,
  histories: number,
  isCallable: (level: number, method: ChainMethod) => boolean
): Promise<Finding | undefined> {
  const { target, versions, known } = setup
  const methodsAt = (level: number) => versions[level]!.methods.filter((one) => isCallable(level, one))
  const next = methodsAt(target)
  const shared = methodsAt(target - 1).filter((old) => old.kind === 'mutator' && next.some((one) => isAlike(old, one)))
  const observers = next.filter(({ kind }) => kind === 'observer')
  for (let made = 0; made < histories && shared.length > 0 && observers.length > 0; made++) {
    const generated = new GeneratedArguments(draws, known, false)
    const callOf = (level: number, method: ChainMethod): ChainCall => {
      const { args } = generated.next(method, false, method.name)
      return { do: 'call', level, method, args, seed: 1 + draws.below(1000) }
    }
    const length = 1 + Math.floor((made * MAX_WRITES) / histories)
    const writes: ChainCall[] = []
    while (writes.length < length) {
      writes.push(callOf(target - 1, draws.pick(shared)))
      const response = (await play(setup, { first: target - 1, steps: writes }, 0)).at(-1)
      if (response?.kind === 'value') generated.learn(response.value)
    }
    const reads = [...observers, ...observers].map((method) => callOf(target, method))
    const found = await compareVersions(setup, writes, reads)
    if (found !== undefined) return found
  }
  return undefined
}
