/** Upgrades of one small class to itself, each with a bundle of a given size. */
import { randomBytes } from 'node:crypto'
import { createArchive } from '../../node/peer/bundles/archive.ts'
import { after } from '../../src/schedule/dsl.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'
import { type Envelope, parseEntry, signEntry } from '../../src/trust/signed-metadata.ts'
import type { ClassUpgrade, Manifest } from '../../src/upgrade/manifest.ts'
import { pieceRange } from '../../src/upgrade/piece-lookup.ts'
import { pieceTable } from '../../src/upgrade/piece-table.ts'
import { FAR, type TestFleet } from '../src/upgrade/fleet.ts'

export const CLASS = 'Register'
const OBJECT = `export default class Register {
  static methods = { get: 'observer', put: 'mutator' }
  constructor (context) { this.context = context }
  get () { return this.context.state.get('value') }
  put (value) { this.context.state.put('value', value) }
}
`
const TRANSFORM = `export default function transform ({ old, new: next }) {
  for (const [key, value] of old.state.entries({ prefix: '' })) next.state.put(key, value)
}
`
const ADAPTER = `export default class Adapter {
  static methods = { get: 'observer', put: 'mutator' }
  constructor (context) { this.context = context }
  get () { return this.context.delegate.get() }
  put (value) { return this.context.delegate.put(value) }
}
`

export interface MadeUpgrade {
  envelope: Envelope<Manifest>
  piece(index: number): Promise<Uint8Array>
}

const FILES = 64

/** Returns files of different lengths, with `bytes` random bytes in total. */
export function ballast(bytes: number): Map<string, Uint8Array> {
  const unit = (2 * bytes) / (FILES * (FILES + 1))
  const numbers = Array.from({ length: FILES }, (_, index) => index + 1)
  return new Map(numbers.map((number) => [`ballast/${number}`, randomBytes(Math.round(unit * number))]))
}

/** With this schedule, peers fetch an upgrade immediately but do not start it. */
export const muchLater: Schedule = { when: after({ delay: '100d' }), constraints: [] }

/** Creates the next version, with these files in addition to the code, and appends it to the earlier versions. */
export async function makeUpgrade(
  { trust, release }: TestFleet,
  before: MadeUpgrade[],
  beside: ReadonlyMap<string, Uint8Array>,
  schedule: Schedule,
  hasAdapters = false
): Promise<MadeUpgrade> {
  const version = before.length + 1
  const text = (written: string) => new TextEncoder().encode(written)
  const files = new Map([
    ['package.json', text('{"type":"module"}\n')],
    ['object.js', text(OBJECT)],
    ['transform.js', text(TRANSFORM)],
    ...(hasAdapters ? [['adapter.js', text(ADAPTER)] as const] : []),
    ...beside
  ])
  const bundle = await createArchive(files)
  const type: ClassUpgrade['interface'] = {
    methods: { get: { kind: 'observer' }, put: { kind: 'mutator' } },
    calls: {}
  }
  const adapter = hasAdapters ? { module: 'adapter.js', interface: type, intercepts: [] } : null
  const own: ClassUpgrade = {
    from: version === 1 ? null : CLASS,
    to: CLASS,
    object: 'object.js',
    interface: type,
    transform: version === 1 ? null : 'transform.js',
    future: adapter,
    past: adapter,
    schedule
  }
  const manifest: Manifest = {
    format: 1,
    fleet: trust.fleet,
    version,
    parent: before.at(-1)?.envelope.hash ?? trust.fleet,
    description: `the register for the ${version}th time`,
    classes: [own],
    bundle: pieceTable(bundle)
  }
  const envelope = parseEntry(signEntry(manifest, FAR, release.slice(0, 2)))
  const made: MadeUpgrade = {
    envelope,
    piece: async (index) => {
      const { offset, length } = pieceRange(manifest.bundle, index)
      return bundle.subarray(offset, offset + length)
    }
  }
  before.push(made)
  return made
}
