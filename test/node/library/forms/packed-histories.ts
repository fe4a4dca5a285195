/** Runs random histories on packed versions, including forms, rollbacks, reintroduced versions and a hand-written version. */

import { existsSync, mkdtempSync } from 'node:fs'
import { mkdir, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Generator } from '../../../../src/prng.ts'
import { PREVIOUS, unpackPrevious } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { PackedNode, type Runtimes } from './packed-node.ts'
import { packVersions, rollbackOf } from './packed-versions.ts'
import { playHistory, type Subject } from './random-histories.ts'
import { type Lineage, randomLineage, type Step, sourcesOf } from './random-lineage.ts'

const HERE = import.meta.dirname
const ROOT = resolve(HERE, '../../../..')

/** Imports a module of the previous release. @param path the module's path relative to `node` */
export async function previousModule(directory: string, path: string): Promise<any> {
  const unpacked = join(directory, PREVIOUS)
  if (!existsSync(unpacked)) {
    await mkdir(unpacked, { recursive: true })
    unpackPrevious(unpacked)
    await symlink(join(ROOT, 'node_modules'), join(unpacked, 'node_modules'))
  }
  return await import(join(unpacked, 'package/dist/node', path))
}

/** The code with which peers of the previous release run objects. */
export async function previousRuntimes(directory: string): Promise<Runtimes> {
  const { ObjectRuntime } = await previousModule(directory, 'peer/runtime/object-runtime.js')
  const { Transform } = await previousModule(directory, 'peer/runtime/transform.js')
  return { ObjectRuntime, Transform }
}

/** Packs all versions of a lineage and returns the paths of their upgrade files. */
async function packedVersions(directory: string, lineage: Lineage): Promise<string[]> {
  const files: string[] = []
  for (const step of lineage.steps) {
    if (step.how === 'undo') {
      files.push(await rollbackOf(files.at(-1)!))
      continue
    }
    const source = await writeSources(join(directory, `v${step.version}`), sourcesOf(step, lineage))
    const [packed] = await packVersions(directory, [source], files)
    files.push(packed!.file)
  }
  return files
}

/** @param others decides randomly when the state is converted while the object is serving. */
function subjectOf(node: PackedNode, { steps, byHand }: Lineage, others: Generator): Subject {
  let oldest = 1
  const howOf = (version: number) => steps[version - 1]?.how
  /** A rollback replaces the version before it. Peers may either skip that version or run it first. */
  const nextOf = (by: Generator) => node.version + (howOf(node.version + 2) === 'undo' && by.below(2) === 0 ? 2 : 1)
  const retire = async (last: number) => {
    if (last < oldest) return
    await node.retire(last)
    oldest = last + 1
  }
  /** A restored version gets its exact values back only if they were kept up to date. */
  const isNeeded = ({ version, type }: Step) =>
    steps.findLast((one) => one.type === type && one.version <= node.version)?.version === version &&
    steps.some((one) => one.type === type && one.version > node.version)
  return {
    call: (version, method, ...args: any[]) => node.call(version, method, ...args),
    work: async () => {
      if (others.below(2) === 0) return
      if (node.isConverting) await (others.below(3) === 0 ? node.convertCopy() : node.follow())
      else if (node.version < steps.length) await node.copyAhead(nextOf(others))
    },
    restart: () => node.restart(),
    upgrade: async (draw) => {
      if (node.version === steps.length) return undefined
      if (byHand?.hasAdapters === false && node.version + 1 === byHand.version) await retire(node.version - 1)
      await node.upgrade(nextOf(draw))
      return node.version
    },
    retire: async (draw) => {
      if (draw.below(3) === 0) await retire(Math.min(oldest, (steps.find(isNeeded)?.version ?? node.version) - 1))
    },
    serves: (version) => {
      // A derived future simulation object cannot delegate to a hand-written one.
      const written = byHand === undefined ? 0 : byHand.version + (howOf(byHand.version + 1) === 'undo' ? 1 : 0)
      return version >= oldest && (version <= written || node.version >= written)
    }
  }
}

const THIS_RELEASE = 'this release'

export interface PlayInit {
  seed: number
  /** The number of histories to run on the same versions. */
  histories: number
  /** The releases whose runtimes take turns to run the histories. @default only this release */
  on?: readonly string[]
  /** The kind of each version after the first. @default chosen at random */
  given?: readonly Step['how'][]
}

/** Runs the histories, and returns the number of upgrades in which the state was converted while the object was serving. */
export async function playPacked(shared: string, init: PlayInit): Promise<number> {
  const { seed, histories, on = [THIS_RELEASE], given } = init
  const directory = join(shared, `seed-${seed}`)
  let convertedAhead = 0
  const draw = new Generator(seed)
  const lineage = randomLineage(draw, given)
  const { steps, plan, byHand } = lineage
  const same = new Map(steps.flatMap(({ version, type }) => (version === type ? [] : [[version, type] as const])))
  const files = await packedVersions(directory, lineage)
  for (let history = 1; history <= histories; history++) {
    const release = on[(history - 1) % on.length]!
    const runtimes = release === THIS_RELEASE ? undefined : await previousRuntimes(shared)
    const node = await PackedNode.start(join(directory, `node${history}`), 'Rows', files, runtimes)
    const subject = subjectOf(node, lineage, new Generator(seed + history))
    const title = `seed ${seed} (${steps.map(({ how }) => how).join(', ')}), history ${history}, on ${release}`
    try {
      await playHistory(draw, subject, { title, plan, same, marking: byHand?.version, steps: 60 })
    } finally {
      convertedAhead += node.convertedAhead
      await node.close()
    }
  }
  return convertedAhead
}

/**
 * Defines a test for each seed. Each test packs its versions once, and the runtimes of this release and of the previous one take
 * turns to run its histories.
 */
export function testPackedHistories(seeds: readonly number[], histories: number): void {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-histories-'))
  })
  after(() => removeDirectory(directory))
  const all = [THIS_RELEASE, PREVIOUS]
  for (const seed of seeds) {
    // The seed also selects the first runtime, so that a few seeds with a few histories still cover every runtime.
    const on = all.map((_, at) => all[(seed + at) % all.length]!)
    it(`seed ${seed}`, () => playPacked(directory, { seed, histories, on }))
  }
}
