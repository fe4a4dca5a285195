/** SPEC J3: the stores of earlier releases are converted when they are opened, and only once. */
import assert from 'node:assert/strict'
import { globSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { storeFile } from '../../../../node/peer/store/data-directory.ts'
import { convertValues, JOINED, migrateStore } from '../../../../node/peer/store/earlier-releases.ts'
import { readCopy } from '../../../../node/peer/store/store.ts'
import type { Persist } from '../../../../src/overlay/protocol/events.ts'
import { emptyObject } from '../../../../src/overlay/protocol/lifecycle.ts'
import { OLD_CODE_VERDICTS } from '../../../../src/overlay/rollout/applications/old-code-requests.ts'
import { PREVIOUS, releases } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { unpackStored } from '../../../rigs/release-fixtures/stored-archive.ts'

const RELEASES = join(import.meta.dirname, '../../../fixtures/releases')

/** Migrates the values in place, and returns the number of commits. */
function migrate(values: Map<string, unknown>): number {
  let commits = 0
  const commit = ({ put }: Persist): void => {
    commits += 1
    for (const [key, value] of put) values.set(key, value)
  }
  migrateStore({ read: () => new Map(values), commit }, 0)
  return commits
}

const convert = (key: string, value: unknown): unknown => convertValues(new Map([[key, value]]), 0).get(key)

describe('the conversion of stored values', function () {
  this.timeout(120_000)

  for (const release of releases)
    it(`J3: the stores of ${release} need ${release === PREVIOUS ? 'no commit' : 'at most one commit @long'}`, () => {
      const directory = mkdtempSync(join(tmpdir(), 'stores-'))
      try {
        const name = storeFile('.')
        unpackStored(join(RELEASES, release), directory, ['--wildcards', `*/${name}*`])
        const files = globSync(`**/${name}`, { cwd: directory })
        assert.ok(files.length >= 4)
        for (const file of files) {
          const values = readCopy(join(directory, dirname(file)))
          assert.ok(migrate(values) <= (release === PREVIOUS ? 0 : 1), file)
          assert.equal(migrate(values), 0, file)
        }
      } finally {
        removeDirectory(directory)
      }
    })

  it('an object gets its missing fields, and the baseline that was written last', () => {
    const before = { calls: 9, failed: 1 }
    const expected = { ...emptyObject('A'), before, baseline: before }
    assert.deepEqual(convert('object/A', { object: 'A', before }), expected)
    assert.deepEqual(convert('object/A', { object: 'A', before, baseline: { calls: 2, failed: 0 } }), expected)
  })

  it('a verdict on old code keeps its routes', () => {
    const route = { route: 'GET /a', calls: 5, failed: 5, before: 0, after: 0, at: 0 }
    const converted = convert(OLD_CODE_VERDICTS, { A: { version: 2, state: 'blamed', routes: { failed: [route] } } })
    assert.partialDeepStrictEqual(converted, { A: { version: 2, failedRoutes: [{ ...route, isLegacy: true }] } })
  })

  it('a stored upgrade shows that the peer has joined, unless the store says otherwise', () => {
    const hasJoined = (...entries: [string, unknown][]): unknown => convertValues(new Map(entries), 0).get(JOINED)
    const upgrade: [string, unknown] = ['entry/1', new Uint8Array()]
    assert.deepEqual([hasJoined(), hasJoined(upgrade), hasJoined(upgrade, [JOINED, false])], [undefined, true, false])
  })
})
