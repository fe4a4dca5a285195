import assert from 'node:assert/strict'
import { checkPeerFeatures } from '../../../../node/authoring/application/peer-features.ts'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { listRequiredFeatures } from '../../../../src/upgrade/application/required-features.ts'

const parse = (rehearse: string) =>
  parseServiceFile('file', Buffer.from(`name: Desk\ncommand: x\nhosts: each\nrehearse: ${rehearse}`))
const hostsOf = (release: string) => ({ peers: [{ peer: 'id', name: 'a', release } as PeerStatus], labels: undefined })

describe('the settings for rehearsals in a service file', () => {
  it('Q42: the values stay as they are written, and are kept apart from the settings that earlier peers read', () => {
    const { settings } = parse('{ limit: 9m, variables: { DB_PORT: 5432, RATE: 1.50, REDIS: false } }')
    assert.deepEqual(settings.rehearsalVariables, { DB_PORT: '5432', RATE: '1.50', REDIS: 'false' })
    assert.deepEqual(settings.rehearse, { limit: '9m' })
  })

  it('U35: they need peers of release 0.10.0, unless there are none', () => {
    const service = parse('{ variables: { CACHE: memory } }')
    checkPeerFeatures(service, hostsOf('0.10.0'))
    assert.throws(() => checkPeerFeatures(service, hostsOf('0.9.0')), {
      name: 'PeerTooOld',
      message: /^file:4:\d+: .*"rehearse.variables" needs upstart-peer 0.10.0/
    })
    assert.deepEqual(listRequiredFeatures(service.settings as never), ['rehearsal-variables'])
    checkPeerFeatures(parse('{ variables: {} }'), hostsOf('0.9.0'))
  })

  it('U30: a duration may have a fraction, which the peers get as a whole number', () => {
    const database = 'migrateOnce: x\nvariables: { URL: x }\ndatabase: { postgres: URL, lockLimit: 2.5s }'
    const { settings } = parse(`{ limit: 1.5m }\nstartsWithin: 0.5h\nstopsWithin: 60s\n${database}`)
    assert.deepEqual(
      [settings.database!.lockLimit, settings.rehearse, settings.startsWithin, settings.stopsWithin],
      ['2500ms', { limit: '90s' }, '30m', '60s']
    )
    assert.throws(() => parse('{ limit: 1.5 }'), /not a duration/)
  })

  it('U30: the name that the bundle has for them is no key of the file', () => {
    assert.throws(() => parse('all\nrehearsalVariables: { A: b }'), /unknown key/)
  })
})
