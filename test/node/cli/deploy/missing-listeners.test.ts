/** Tests what `deploy` says about a service that no client can reach. */
import assert from 'node:assert/strict'
import { adviseOnListeners, adviseOnNewClients, type HostKind } from '../../../../node/cli/deploy/missing-listeners.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { FakeFleet } from '../fake-fleet.ts'

/** Version 2 renames the class `IntSet` to `Shop`. */
function advise(method: string, hosts: HostKind, change: (status: Status) => void = () => {}, kind = 'guard') {
  const { status } = new FakeFleet()
  status.log.push({ ...status.log[0]!, version: 2, classes: [{ name: 'Shop', object: 'IntSet', calls: {} }] })
  for (const peer of status.peers) Object.assign(peer, { listeners: [], reportsAll: true })
  change(status)
  const upgrade = { to: 'Shop', interface: { methods: { [method]: {} } }, schedule: { constraints: [{ kind }] } }
  return adviseOnListeners({ version: 2, classes: [upgrade] } as never, status, hosts)
}

const listening = (name: string) => (status: Status) => {
  status.peers[1]!.listeners = [{ flag: 'proxy', class: name, version: 1, address: '0.0.0.0:8080', inUse: false }]
}

describe('a service without a listener', () => {
  it('gets the command that opens a free port on the hosts', () => {
    assert.deepEqual(advise('http', 'ssh').next, ['upstart host set proxy+=Shop@2=0.0.0.0:8080'])
    assert.deepEqual(advise('get', 'ssh', listening('Mail')).next, ['upstart host set gateway+=Shop@2=127.0.0.1:8081'])
  })

  it("gets the peer's flag if there are no hosts, but only if it is an HTTP service", () => {
    const { notes, next } = advise('http', 'unmanaged')
    assert.match(notes.join(), /--proxy Shop@2=127\.0\.0\.1:8080$/)
    assert.deepEqual([next, advise('get', 'unmanaged').notes], [[], []])
  })

  it('gets a listener without a version if it has a service file, unless its API has changed', () => {
    const { status } = new FakeFleet()
    for (const peer of status.peers) Object.assign(peer, { listeners: [], reportsAll: true })
    const classes = (past: string | null): never =>
      [{ to: 'IntSet', past, interface: { methods: { http: {} } }, schedule: { constraints: [] } }] as never
    const next = (before: string | null, now: string) =>
      adviseOnListeners({ version: 3, classes: classes(now) }, status, 'ssh', [
        { classes: classes(before) }
      ]).next.join()
    assert.equal(next(null, 'subtype'), 'upstart host set proxy+=IntSet=0.0.0.0:8080')
    assert.match(next(null, 'past.mjs'), /IntSet@3=/)
    assert.match(next('past.mjs', 'subtype'), /IntSet@3=/)
    status.log[0]!.retired = true
    assert.match(next(null, 'subtype'), /IntSet@3=/)
  })

  it('gets a command for the new clients of a breaking change, with a public port only if it has one', () => {
    const { status } = new FakeFleet()
    listening('IntSet')(status)
    const manifest = {
      version: 2,
      classes: [{ to: 'IntSet', past: 'past.mjs', schedule: { constraints: [] } }]
    } as never
    assert.deepEqual(adviseOnNewClients(manifest, status, 'practice').next, [
      'upstart host set proxy+=IntSet@2=127.0.0.1:8081'
    ])
    const onHosts = (): string => adviseOnNewClients(manifest, status, 'ssh').next.join()
    assert.equal(onHosts(), 'upstart host set proxy+=IntSet@2=0.0.0.0:8081')
    Object.assign(status.peers[1]!.listeners![0]!, { address: '127.0.0.1:8080' })
    assert.equal(onHosts(), 'upstart host set proxy+=IntSet@2=127.0.0.1:8081')
  })

  it('is not reported if clients can reach it, or if a listener may be unknown', () => {
    const called = (status: Status) => status.log[1]!.classes.push({ name: 'Web', object: 'Web', calls: { IntSet: 1 } })
    const earlier = (status: Status) => delete status.peers[1]!.reportsAll
    for (const change of [listening('IntSet'), called, earlier])
      assert.deepEqual(advise('http', 'ssh', change).notes, [])
    assert.deepEqual(advise('get', 'ssh', undefined, 'server').notes, [])
  })
})
