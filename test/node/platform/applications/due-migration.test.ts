/** On which hosts a built rollback runs the `migrate` of its target (SPEC U42). */
import assert from 'node:assert/strict'
import { hasOlderData } from '../../../../node/platform/applications/sandbox/due-migration.ts'
import type { Hop } from '../../../../src/upgrade/application/migration-history.ts'

/** Version 4 is a rollback to version 1. */
const TARGET = { version: 2, olderRollbacks: [4] }

describe('U42 the data of a host is older than the target of a rollback', () => {
  const CASES: [title: string, held: number, hops: Hop[], isOlder: boolean][] = [
    ['if the host is still before the target', 1, [[0, 1]], true],
    ['if the host has gone from there to a rollback, or has reverted the target', 4, [[0, 1]], true],
    ['if the host has begun with a rollback to older code', 4, [[0, 4]], true],
    ['but not if the host runs the target', 2, [], false],
    ['but not if the host runs a later release of which it has no record', 3, [], false],
    ['but not if the host has rolled back from the target', 4, [[1, 2]], false],
    [
      'but not if the host has skipped the target, and has rolled back',
      4,
      [
        [0, 1],
        [1, 3]
      ],
      false
    ]
  ]
  for (const [title, held, hops, isOlder] of CASES)
    it(title, () => {
      assert.equal(hasOlderData({ changed: hops, unchanged: [] }, held, TARGET), isOlder)
      assert.equal(hasOlderData({ changed: [], unchanged: hops }, held, TARGET), isOlder)
    })
})
