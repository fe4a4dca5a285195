import assert from 'node:assert/strict'
import { Generator } from '../../../../src/prng.ts'
import { withRestore } from '../../../../src/upgrade/application/restore.ts'
import {
  findWay,
  listSkippedByAll,
  listStops,
  locateHeld,
  wouldRevert
} from '../../../../src/upgrade/application/skipping.ts'
import { type ClassUpgrade, type Entry, MAX_WAYS } from '../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { Schema } from '../../../../src/upgrade/version-schema.ts'
import { testManifest } from '../fleet.ts'

const FLEET = '0'.repeat(64)
const CLASS = 'IntSet'
const TRANSFORMS = {
  release: encodeModule(CLASS, { role: 'install' }).slice(2),
  correction: encodeModule(CLASS, { role: 'install' }).slice(2),
  restore: encodeModule(CLASS, { role: 'restore' }).slice(2),
  revert: encodeModule(CLASS, { role: 'revert' }).slice(2),
  written: 'migration.js'
}
type Kind = keyof typeof TRANSFORMS

const hashOf = (version: number): string => version.toString(16).padStart(64, '0')
const heldAt = (version: number) => ({ version, entry: hashOf(version) })

/** Returns the schema of a first version and these later ones. A rollback or a correction replaces the version before it. */
function schemaOf(kinds: readonly Kind[], restoresData = false): Schema {
  let schema = new Schema()
  for (const [at, kind] of [undefined, ...kinds].entries()) {
    const version = at + 1
    const parent = hashOf(at)
    const replaces = kind !== undefined && kind !== 'release' && kind !== 'written'
    const transform = kind === undefined ? null : TRANSFORMS[kind]
    const passed =
      schema
        .versions(CLASS)
        .at(-1)
        ?.upgrade.ways?.map(({ entry }) => entry) ?? []
    const ways = [hashOf(at - 1), ...passed].map((entry) => ({
      entry,
      transform: kind === 'correction' ? transform : null
    }))
    const repeats = kind === 'restore' || kind === 'revert' ? at - 1 : undefined
    const object = encodeModule(CLASS, { role: 'program', repeats }).slice(2)
    const upgrade = { ...testManifest(FLEET).classes[0]!, from: at === 0 ? null : CLASS, object, transform }
    const change = replaces ? { classes: [{ ...upgrade, ways }], replaces: [parent] } : { classes: [upgrade] }
    const plain = testManifest(FLEET, { version, parent, ...change })
    const manifest = restoresData && kind === 'restore' ? withRestore(plain, version - 2) : plain
    schema = schema.after({ version, hash: hashOf(version), parent, manifest, bytes: new Uint8Array() } satisfies Entry)
  }
  return schema
}

const stopsOf = (schema: Schema, held: number): number[] =>
  listStops(schema, CLASS, heldAt(held)).map(({ version }) => version)

function randomKinds(generator: Generator): Kind[] {
  const kinds: Kind[] = []
  for (let count = generator.between(1, 14); count > 0; count--) {
    const canReplace = kinds.at(-1) === 'release' || kinds.at(-1) === 'correction'
    const isReplacing = canReplace && generator.chance(0.35)
    kinds.push(
      generator.pick<Kind>(isReplacing ? ['correction', 'restore', 'revert'] : ['release', 'release', 'written'])
    )
  }
  return kinds
}

describe('the releases that a peer skips (SPEC L26)', () => {
  it('L26: a late peer goes to the newest release in one step', () => {
    assert.deepEqual(stopsOf(schemaOf(Array(20).fill('release')), 1), [21])
  })

  /** Appends a rollback to version 2, which replaces nothing. */
  function appendRollback(before: Schema, change: Partial<ClassUpgrade>, restoresData = false): Schema {
    const version = before.versions(CLASS).length + 1
    const object = encodeModule(CLASS, { role: 'program', repeats: 2 }).slice(2)
    const classes = [{ ...before.at(CLASS, 2)!.upgrade, object, transform: TRANSFORMS.restore, ...change }]
    const parent = hashOf(version - 1)
    const plain = testManifest(FLEET, { version, parent, classes })
    const manifest = restoresData ? withRestore(plain, 2) : plain
    return before.after({ version, hash: hashOf(version), parent, manifest, bytes: new Uint8Array() })
  }

  it('L26: no host installs a release that an appended rollback takes back', () => {
    const schema = appendRollback(schemaOf(['release', 'release', 'release', 'restore', 'release']), {
      past: 'subtype'
    })
    const stops = [1, 2, 3, 4, 5, 6].map((held) => stopsOf(schema, held))
    assert.deepEqual(stops, [[2, 7], [7], [7], [7], [7], [7]])
    const wayFrom = (held: number) => findWay(schema, CLASS, schema.at(CLASS, 7)!, heldAt(held))?.transform
    assert.deepEqual([1, 2, 3, 5].map(wayFrom), [undefined, null, TRANSFORMS.restore, TRANSFORMS.restore])
  })

  it('L26: an appended rollback with an adapter or with kept data has a way only from the releases that it takes back', () => {
    const before = schemaOf(['release', 'release', 'release'])
    for (const schema of [appendRollback(before, { past: null }), appendRollback(before, { past: 'subtype' }, true)])
      assert.deepEqual([stopsOf(schema, 3), stopsOf(schema, 2)], [[5], [4, 5]])
  })

  it('L26: an appended rollback does not run "revert" in the code of an earlier rollback', () => {
    const before = schemaOf(['release', 'release', 'restore', 'release'])
    assert.deepEqual(stopsOf(appendRollback(before, { past: 'subtype', transform: TRANSFORMS.revert }), 4), [5, 6])
  })

  it('L31: the bundle of a return to kept data stays, because a peer may be waiting for it', () => {
    const schema = schemaOf(['release', 'restore', 'release', 'release', 'release'], true)
    assert.ok(!listSkippedByAll(schema).has(schema.at(CLASS, 3)!.entry))
  })

  it('L26: a hand-written migration runs on the version before it', () => {
    const schema = schemaOf(['release', 'release', 'written', 'release', 'release'])
    assert.deepEqual(stopsOf(schema, 1), [3, 4, 6])
  })

  it('L26: `revert` runs only on a peer that has installed the undone release, and only until a release follows', () => {
    const undone = schemaOf(['release', 'release', 'revert'])
    const reverts = (held: number): boolean => wouldRevert(undone, CLASS, undone.at(CLASS, 4)!, heldAt(held))
    assert.deepEqual([stopsOf(undone, 3), reverts(3), reverts(2)], [[4], true, false])
    const schema = schemaOf(['release', 'release', 'revert', 'release'])
    assert.deepEqual([stopsOf(schema, 1), stopsOf(schema, 2), stopsOf(schema, 3)], [[5], [5], [5]])
    assert.deepEqual(findWay(schema, CLASS, schema.at(CLASS, 5)!, heldAt(3)), { transform: TRANSFORMS.release })
  })

  it('L26: a late peer reaches a rollback through the release that it restores', () => {
    assert.deepEqual(stopsOf(schemaOf(['release', 'release', 'release', 'restore']), 1), [3, 5])
  })

  it('L26, B2: in any history, every peer arrives, runs all that it must, and needs no bundle that lacks keepers', () => {
    for (let seed = 1; seed <= 500; seed++) {
      const kinds = randomKinds(new Generator(seed))
      const schema = schemaOf(kinds)
      const skipped = listSkippedByAll(schema)
      const kindOf = (version: number): Kind | undefined => kinds[version - 2]
      for (let start = 1; start <= kinds.length; start++) {
        const about = `from version ${start} of ${kinds.join(' ')}`
        const stops = listStops(schema, CLASS, heldAt(start))
        const versions = stops.map(({ version }) => version)
        assert.equal(versions.at(-1), kinds.length + 1, about)
        for (let version = start + 1; version <= kinds.length + 1; version++)
          if (kindOf(version) === 'written') assert.ok(versions.includes(version), about)
        for (const [at, stop] of stops.entries()) {
          const from = versions[at - 1] ?? start
          const way = findWay(schema, CLASS, stop, heldAt(from))
          assert.ok(way !== undefined && !skipped.has(stop.entry), about)
          assert.ok(!schema.replaced.has(stop.entry.hash), about)
          const isFollowed = TRANSFORMS[kindOf(versions[at + 1] ?? 0) ?? 'written'] === TRANSFORMS.release
          assert.ok(!isFollowed || !wouldRevert(schema, CLASS, stop, heldAt(from)), about)
          assert.deepEqual(stopsOf(schema, from), versions.slice(at), about)
          if (way.transform !== TRANSFORMS.release && way.transform !== null)
            assert.equal(from, stop.version - 1, about)
        }
      }
    }
  })

  it('B2: all releases but the newest two lose their keepers', () => {
    const skipped = listSkippedByAll(schemaOf(Array(5).fill('release')))
    assert.deepEqual([...skipped].map(({ version }) => version).sort(), [2, 3, 4])
  })
})

describe('Y31 the place of a peer among the earlier releases', () => {
  const locate = (schema: Schema, held: number) => locateHeld(schema, CLASS, held, schema.versions(CLASS).length)

  it('counts a missed release as skipped, but not a corrected one', () => {
    assert.deepEqual(locate(schemaOf(['release', 'release']), 2), { reached: 2, isSkipping: false })
    assert.deepEqual(locate(schemaOf(['release', 'release']), 1), { reached: 1, isSkipping: true })
    assert.deepEqual(locate(schemaOf(['release', 'correction']), 1), { reached: 1, isSkipping: false })
  })

  it('is that of a missed rollback which restores the version of the peer', () => {
    const schema = schemaOf(['release', 'revert', 'release'])
    assert.deepEqual(locate(schema, 1), { reached: 3, isSkipping: false })
    assert.deepEqual(locate(schema, 2), { reached: 2, isSkipping: true })
  })
})

describe('the rollback of a release that has superseded many others', () => {
  it('L49: every host takes it directly, although the manifest has no room for all ways', () => {
    const before = schemaOf(Array(40).fill('release'))
    const ways = [1, ...Array.from({ length: MAX_WAYS - 1 }, (_, at) => 40 - at)].map((version) => ({
      entry: hashOf(version),
      transform: version === 1 ? null : TRANSFORMS.restore
    }))
    const object = encodeModule(CLASS, { role: 'program', repeats: 1 }).slice(2)
    const classes = [{ ...before.at(CLASS, 41)!.upgrade, object, transform: TRANSFORMS.restore, ways }]
    const head = { version: 42, parent: hashOf(41) }
    const manifest = testManifest(FLEET, { ...head, classes, replaces: [hashOf(41)] })
    const schema = before.after({ ...head, hash: hashOf(42), manifest, bytes: new Uint8Array() })
    for (let held = 1; held <= 41; held++) assert.deepEqual(stopsOf(schema, held), [42])
    assert.deepEqual(findWay(schema, CLASS, schema.at(CLASS, 42)!, heldAt(3)), { transform: TRANSFORMS.restore })
  })
})
