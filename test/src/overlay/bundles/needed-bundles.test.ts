/** SPEC U36: the bundles that a peer needs for releases which refer to earlier ones. */
import assert from 'node:assert/strict'
import { findUnready, neededBundles } from '../../../../src/overlay/bundles/needed-bundles.ts'
import { emptyObject } from '../../../../src/overlay/protocol/lifecycle.ts'
import { withSharedCode } from '../../../../src/upgrade/application/shared-code.ts'
import { listSkippedByAll } from '../../../../src/upgrade/application/skipping.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { testManifest } from '../../upgrade/fleet.ts'

const CLASS = 'IntSet'
const NEWEST = 7
const hashOf = (version: number): string => version.toString(16).padStart(64, '0')

/** The files of each release are in version 2, and its rollback restores the release before it. @param restored what the newest rollback restores */
function createLog(restored = NEWEST - 1): UpgradeLog {
  const log = new UpgradeLog(hashOf(0))
  for (let version = 1; version <= NEWEST; version++) {
    const { classes, bundle } = testManifest(hashOf(0))
    const object = encodeModule(CLASS, { role: 'program' }).slice(2)
    const later = {
      from: CLASS,
      transform: encodeModule(CLASS, { role: 'install' }).slice(2),
      past: 'subtype' as const
    }
    const shared =
      version > 2
        ? { files: [hashOf(2)], rollback: [hashOf(2), hashOf(version === NEWEST ? restored : version - 1)] }
        : {}
    const upgrade = withSharedCode({ ...classes[0]!, object, ...(version > 1 && later) }, shared)
    const hash = hashOf(version)
    const parent = hashOf(version - 1)
    const manifest = testManifest(hashOf(0), {
      version,
      parent,
      classes: [upgrade],
      bundle: { ...bundle, sha256: hash }
    })
    log.add({ version, hash, parent, manifest, bytes: new Uint8Array() })
  }
  return log
}

describe('the bundles of releases that share their files', () => {
  const log = createLog()
  const holding = (version: number) => {
    const current = version === 0 ? null : { version, entry: hashOf(version), attempt: 1 }
    return { state: { ...emptyObject(CLASS), current }, pastOf: () => [] } as never
  }
  const listNeeded = (...objects: never[]): number[] =>
    [...neededBundles({ log, removed: new Set() }, objects).keys()].map((one) => Number.parseInt(one, 16)).sort()

  it('U36: every peer needs the files of the newest release and of its rollback, and a host those that it runs', () => {
    assert.deepEqual(listNeeded(), [2, 6, 7])
    assert.deepEqual(listNeeded(holding(7)), [2, 6, 7])
    assert.deepEqual(listNeeded(holding(4)), [2, 4, 6, 7])
  })

  it('U36: an upgrade or an installation waits for the files of its release, but not for those of the rollback', () => {
    for (const held of [0, 4])
      for (const lacking of [2, 5, 6]) {
        const pieces = { isReady: (sha256: string) => sha256 !== hashOf(lacking) } as never
        const unready = findUnready(holding(held), log.schema.at(CLASS, NEWEST)!, { log, pieces })
        assert.equal(unready?.version, lacking === 2 ? lacking : undefined)
      }
  })

  it('U36: the code of the rollback is fetched last, also by a peer that only passes the release on', () => {
    for (const objects of [[], [holding(4)], [holding(7)]]) {
      const priorities = neededBundles({ log, removed: new Set() }, objects)
      assert.equal(Math.max(...priorities.values()), priorities.get(hashOf(6)))
    }
  })

  it('U36: a release that holds files of a current one keeps its keepers', () => {
    assert.deepEqual([...listSkippedByAll(log.schema)].map(({ version }) => version).sort(), [3, 4, 5])
  })

  it('U36: so does the release that the rollback of a correction restores', () => {
    assert.deepEqual([...listSkippedByAll(createLog(4).schema)].map(({ version }) => version).sort(), [3, 5])
  })
})
