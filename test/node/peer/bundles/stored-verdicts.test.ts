/** SPEC J3, U4: this release judges the upgrade files of an earlier release exactly as that release did. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'
import { checkSchedules } from '../../../../src/upgrade/schedule-checks.ts'
import { FrozenRelease, releases, releasesSince } from '../../../harness/frozen-release.ts'
import { judgeStored, type Verdicts } from '../../../rigs/release-fixtures/verdicts.ts'

for (const name of releasesSince('0.6.0-5b01b704'))
  describe(`the upgrade files that release ${name} stored (SPEC J3, U4)${name === releases.at(-1) ? '' : ' @long'}`, function () {
    this.timeout(120_000)
    let release: FrozenRelease
    let verdicts: Verdicts
    const read = (path: string) => JSON.parse(readFileSync(release.file(path), 'utf8'))

    before(async () => {
      release = new FrozenRelease(name, ['*.upgrade', '*root.json', 'verdicts.json', 'studio/answers.json'])
      verdicts = await judgeStored({ openUpgradeFile, openTrust, UpgradeLog, checkSchedules }, release.old.directory)
    })
    after(() => release.remove())

    it('have the same hashes, and get the same verdicts in every fleet', () => {
      assert.deepEqual(verdicts, read('verdicts.json'))
    })

    it('are verified only if they are intact', () => {
      for (const [path, { intact, damaged }] of Object.entries(verdicts.files))
        assert.deepEqual([path, intact, damaged], [path, 'verified', 'WrongBundle'])
    })

    it('form the upgrade log that the peers of the applications had, which accepts no other file', () => {
      const { entries } = verdicts.fleets['studio/root.json']!
      const added = Object.keys(entries).filter((path) => entries[path] === 'added')
      assert.deepEqual(
        added.map((path) => verdicts.files[path]!.hash),
        read('studio/answers.json').status.log.map(({ hash }: { hash: string }) => hash)
      )
    })
  })
