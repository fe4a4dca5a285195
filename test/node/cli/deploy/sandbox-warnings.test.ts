import assert from 'node:assert/strict'
import { warnOfMissingSandbox } from '../../../../node/cli/deploy/missing-sandbox.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import type { UpgradeDefinition } from '../../../../src/upgrade/define.ts'

const HOST = { peer: 'peer-a', name: 'a', isUnconfined: true, objects: { Notes: { version: 1 } } }

function warn(host: object, release: object = {}): string {
  const classes = [{ from: 'Notes', to: 'Notes', application: { data: ['notes.db'] }, ...release }]
  const status = { peers: [{ ...HOST, ...host }], log: [{ classes: [{ name: 'Notes', object: 'Notes' }] }] }
  return warnOfMissingSandbox({ classes } as unknown as UpgradeDefinition, status as unknown as Status).join('\n')
}

describe('L55: the warning of "deploy" about hosts without a sandbox', () => {
  it('promises a comparison only where one will run', () => {
    assert.match(warn({}), /data is still compared.*bubblewrap/)
    assert.doesNotMatch(warn({}, { application: { data: [] } }), /compared/)
  })

  it('leaves out the hosts and the releases that lose no check', () => {
    const hosts = [{ isUnconfined: undefined }, { objects: {} }].map((host) => warn(host))
    const releases = [{ from: null }, { rehearse: { peers: 'none' } }].map((release) => warn({}, release))
    assert.deepEqual([...hosts, ...releases], ['', '', '', ''])
  })
})
