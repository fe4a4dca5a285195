import assert from 'node:assert/strict'
import { checkIsolation } from '../../../node/authoring/rehearse/server-rehearsal.ts'
import { testManifest } from '../../src/upgrade/fleet.ts'

describe('a rehearsal on a machine without a sandbox', () => {
  const { PATH } = process.env
  before(() => Object.assign(process.env, { PATH: '' }))
  after(() => Object.assign(process.env, { PATH }))
  const offline = testManifest('c'.repeat(64))
  const networked = { ...offline, classes: [{ ...offline.classes[0]!, needs: { network: true as const } }] }

  it('needs consent to replay requests, or to run code that uses the network', async () => {
    await assert.rejects(checkIsolation(offline, 'auto', true), /no sandbox, so the replayed requests/)
    await assert.rejects(checkIsolation(networked, 'auto', false), /no sandbox, so .* would use the network/)
    await checkIsolation(networked, 'none', true)
    await checkIsolation(offline, 'auto', false)
  })
})
