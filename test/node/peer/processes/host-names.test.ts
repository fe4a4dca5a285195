import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { EtcCopies } from '../../../../node/peer/processes/etc-copies.ts'
import { HostNames } from '../../../../node/peer/processes/host-names.ts'
import { Place } from './fixture.ts'

describe('the host names of sandboxes', () => {
  const holder = { peer: 'a', object: 'Desk', purpose: 'Mail_jobs' }

  it('Y45: they differ while they are in use, also between peers, and are used again afterwards', () => {
    const names = new HostNames()
    const first = names.acquire(holder)
    assert.equal(new Set([first, names.acquire(holder), new HostNames().acquire({ ...holder, peer: 'b' })]).size, 3)
    names.release(first)
    assert.equal(names.acquire(holder), first)
  })

  it('Y45: each is a DNS label', () => {
    assert.match(new HostNames().acquire(holder, 'web-1.example.org'), /^web-1-mail-jobs-[\da-f]{8}$/)
    assert.ok(new HostNames().acquire({ ...holder, purpose: 'p'.repeat(64) }, 'm'.repeat(64)).length <= 63)
  })

  it("Y45: they follow the machine's address in its hosts file, also after a restart of the peer", () => {
    const place = new Place()
    const copyWith = (address: string, name: string): string => {
      writeFileSync(join(place.directory, 'hosts'), `# 192.0.2.9 ${hostname()}\n${address}\t${hostname()}`)
      const copies = new EtcCopies(join(place.directory, 'copies'), place.directory)
      copies.update()
      copies.addHostName(name)
      copies.close()
      return readFileSync(join(copies.directory, 'network/hosts'), 'utf8')
    }
    try {
      copyWith('192.0.2.1', 'one')
      assert.deepEqual(copyWith('192.0.2.2', 'two').match(/^\S+ (one|two)/gm), ['192.0.2.2 one', '192.0.2.2 two'])
    } finally {
      place.remove()
    }
  })
})
