import assert from 'node:assert/strict'
import { type Hop, hasNoMigration, judgeRevert } from '../../../../src/upgrade/application/migration-history.ts'

const changing = (...changed: Hop[]) => ({ changed, unchanged: [] })
const idle = (...unchanged: Hop[]) => ({ changed: [], unchanged })

describe('Y32 the history of the migrations on a host', () => {
  it('allows "revert" only if the data was that of the restored version before it changed', () => {
    const verdicts: [string, Hop[], string][] = [
      ['only an earlier release has changed the data', [[0, 3]], 'needless'],
      ['the host has installed every release', [[3, 4]], 'exact'],
      ['the host has skipped only a faulty release', [[3, 5]], 'exact'],
      ['the host is new', [[0, 4]], 'unknown'],
      ['the host was late, or was restored from a backup', [[2, 4]], 'unknown'],
      [
        'a new host has also run the correction',
        [
          [0, 4],
          [4, 5]
        ],
        'unknown'
      ]
    ]
    for (const [title, hops, verdict] of verdicts) assert.equal(judgeRevert(changing(...hops), 3), verdict, title)
  })

  it('shows that releases have no migration only if a host has passed all of them without a change', () => {
    assert.equal(hasNoMigration([changing([0, 4]), idle([3, 4])], 3, 4), true)
    assert.equal(hasNoMigration([idle([1, 4])], 3, 4), true)
    assert.equal(hasNoMigration([idle([3, 4], [4, 5])], 3, 5), true)
    assert.equal(hasNoMigration([], 3, 4), false)
    assert.equal(hasNoMigration([idle([0, 4])], 3, 4), false, 'a first installation has no data to migrate')
    assert.equal(hasNoMigration([idle([4, 5])], 3, 5), false, 'the corrected release may have one')
    assert.equal(hasNoMigration([idle([3, 5])], 3, 4), false, 'the correction may have removed it')
    assert.equal(hasNoMigration([idle([3, 4]), changing([3, 4])], 3, 4), false, 'it depends on the data')
    assert.equal(hasNoMigration([idle([4, 4])], 3, 4), false, 'a damaged report ends the search')
  })
})
