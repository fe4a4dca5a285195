import assert from 'node:assert/strict'
import {
  chooseHosts,
  listArchitectures,
  scheduleRelease
} from '../../../../node/authoring/application/release-hosts.ts'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { all, defaultSchedule, where } from '../../../../src/schedule/dsl.ts'
import { conditionsOf, placesOf } from '../../../../src/schedule/schedule.ts'

const serviceFor = (hosts: string, more = '') =>
  parseServiceFile('file', Buffer.from(`name: Desk\ncommand: x\nhosts: ${hosts}\n${more}`))
const peer = (name: string, more: object = {}) =>
  ({ peer: `id-${name}`, name, gone: false, labels: {}, objects: {}, release: '0.5.0+1a2b', ...more }) as PeerStatus
const LABELLED = { labels: { desk: 'here' } }
const HOLDER = { objects: { Desk: { version: 3 } } }
const choose = (hosts: string, ...peers: PeerStatus[]) => chooseHosts(serviceFor(hosts), peers, 'Desk')

describe('the hosts of a release', () => {
  it('U32: the schedule names one peer, which is the host with the label, the only host, or the host with the data', () => {
    assert.deepEqual(choose('one', peer('a'), peer('b', LABELLED)).labels, { 'upstart.peer': 'id-b' })
    assert.deepEqual(choose('one', peer('a'), peer('b', { gone: true })).labels, { 'upstart.peer': 'id-a' })
    assert.deepEqual(choose('one', peer('a'), peer('b', HOLDER)).labels, { 'upstart.peer': 'id-b' })
  })

  it('U32: it refuses if the choice is open, or if a second instance would run', () => {
    for (const [first, second, message] of [
      [{}, {}, /none of a \S+, b \S+ has the label .*upstart host set HOST label\+=desk=here$/],
      [LABELLED, LABELLED, /a \S+, b \S+ all have the label/],
      [HOLDER, LABELLED, /data of Desk is on a \S+, but the label desk=here is on b/],
      [HOLDER, HOLDER, /write "hosts: each"/]
    ] as const)
      assert.throws(() => choose('one', peer('a', first), peer('b', second)), { name: 'Usage', message })
  })

  it('U32: only a label moves the service away from a host that has left with the data', () => {
    const left = peer('b', { ...HOLDER, gone: true })
    assert.throws(() => choose('one', peer('a'), left), {
      name: 'Usage',
      kind: 'MisplacedService',
      message: /data of Desk is on b .*start empty/
    })
    assert.deepEqual(choose('one', peer('a', LABELLED), left).labels, { 'upstart.peer': 'id-a' })
    assert.deepEqual(choose('one', peer('a', HOLDER), left).labels, { 'upstart.peer': 'id-a' })
  })

  it('only the CPUs of those peers count', () => {
    const peers = [peer('a', { architecture: 'arm64', ...LABELLED }), peer('b', { architecture: 'x64' })]
    assert.deepEqual(listArchitectures(choose('one', ...peers)), ['arm64'])
    assert.deepEqual(listArchitectures(choose('each', ...peers)), ['arm64', 'x64'])
  })

  it("the file's schedule applies to releases and stays on the host, and a first installation starts at once", () => {
    const { settings } = serviceFor('one', 'schedule: manual')
    const hosts = choose('one', peer('a', LABELLED))
    const place = where({ 'upstart.peer': 'id-a' })
    assert.deepEqual(scheduleRelease(settings, hosts, 'first'), { when: place, constraints: [] })
    const { when, constraints } = scheduleRelease(settings, hosts, 'next')
    assert.ok([...conditionsOf(when)].some(({ kind }) => kind === 'manual'))
    assert.deepEqual([placesOf(when), constraints.map(({ kind }) => kind)], [place, ['guard']])
  })

  it('S53: a release has the canaries and the guard of the default schedule, and needs a permit only if the file says so', () => {
    const scheduleFor = (more = '') =>
      scheduleRelease(serviceFor('each', more).settings, choose('each', peer('a')), 'next')
    const kindsFor = (more = '') => scheduleFor(more).constraints.map(({ kind }) => kind)
    assert.deepEqual(scheduleFor().when, defaultSchedule().when)
    assert.deepEqual([kindsFor(), kindsFor('schedule: immediately')], [['guard'], ['guard']])
    const rolling = 'schedule: { when: immediately, constraints: [{ rolling: { by: group, unavailable: 1 } }] }'
    assert.deepEqual(kindsFor(rolling), ['rolling'])
  })

  const TILLS = '{ label: role=till }'
  const till = (name: string) => peer(name, { labels: { role: 'till' } })

  it('U32: a label selects each host that has it, also one that gets it later, and its releases have canaries', () => {
    const hosts = choose(TILLS, till('a'), peer('b', { labels: { role: 'office' } }), till('c'))
    assert.deepEqual(
      hosts.peers.map(({ name }) => name),
      ['a', 'c']
    )
    const { settings } = serviceFor(TILLS)
    const place = where({ role: 'till' })
    assert.deepEqual(scheduleRelease(settings, hosts, 'first'), { when: place, constraints: [] })
    assert.deepEqual(scheduleRelease(settings, hosts, 'next').when, all(place, defaultSchedule().when))
  })

  it('U32: it refuses a label that no host has, and one that leaves a host with data behind', () => {
    assert.throws(() => choose(TILLS, peer('a')), {
      message: /none of a \S+ has the label role=till.*label\+=role=till$/
    })
    assert.throws(() => choose(TILLS, till('a'), peer('b', HOLDER)), {
      message: /Desk runs without the label role=till on b /
    })
  })

  it('it refuses anything but one name and one value as the label', () => {
    for (const label of ['till', 'role=', 'a=b=c', '"a=b, c=d"'])
      assert.throws(() => serviceFor(`{ label: ${label} }`), {
        message: /hosts\.label: this is not a label.*role=till/
      })
    assert.throws(() => serviceFor('{ labels: role=till }'), { message: /did you mean label\?/ })
  })
})
