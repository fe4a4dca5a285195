import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createPeer, type RunningPeer } from '../../../../node/index.ts'
import { loadPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { ownDirectory } from '../../../../node/peer/store/data-directory.ts'
import { startHere } from '../../../harness/embedded-peers.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'

describe('how a peer joins its fleet (SPEC W7)', function () {
  this.timeout(60_000)
  let fleet: LiveFleet
  const started: RunningPeer[] = []

  const begin = async (name: string, bootstrap: string[], listen = '/ip4/127.0.0.1/tcp/0'): Promise<RunningPeer> => {
    const data = join(fleet.directory, name)
    const peer = await startHere({ data, bootstrap, listen: [listen], http: '127.0.0.1:0' }, fleet.keys.rootBytes)
    started.push(peer)
    return peer
  }
  const idOf = async (name: string): Promise<string> => {
    ownDirectory(join(fleet.directory, name))
    return (await loadPeerKey(join(fleet.directory, name, 'peer.key'))).peer
  }
  const readiness = async ({ http }: RunningPeer) => {
    const answer = await fetch(new URL('/readyz', http!))
    return { status: answer.status, text: await answer.text() }
  }
  const listened = (peer: RunningPeer): string => peer.addresses()[0]!.replace(/\/p2p\/.*/, '')

  before(async () => {
    fleet = await LiveFleet.create()
  })
  after(async () => {
    await Promise.all(started.map((peer) => peer.close()))
    await fleet.close()
  })

  it('the first peer is ready, even if a shared configuration lists its own address', async () => {
    const first = await begin('first', [`/ip4/127.0.0.1/tcp/9/p2p/${await idOf('first')}`])
    assert.deepEqual(await readiness(first), { status: 200, text: 'ready\n' })
    assert.deepEqual(first.status().problems, [])
  })

  it('a peer whose bootstrap addresses all fail reports each cause, becomes ready when it joins, and stays ready', async () => {
    const bootstrap = [
      `/ip4/127.0.0.1/tcp/9/p2p/${await idOf('later')}`,
      `/dns4/nowhere.invalid/tcp/1/p2p/${await idOf('later')}`
    ]
    let peer = await begin('joiner', bootstrap)
    const bootstrapProblems = () => peer.status().problems?.filter(({ source }) => source === 'bootstrap') ?? []
    await until('both are tried', () => bootstrapProblems().length === 2)
    const problems = bootstrapProblems()
    const { joined } = peer.status()
    assert.deepEqual(
      problems.map(({ source, value, grade }) => [source, value, grade]),
      bootstrap.map((address) => ['bootstrap', address, 'bad'])
    )
    assert.match(problems[0]!.cause, /refuses connections/)
    assert.match(problems[1]!.cause, /nowhere\.invalid/)
    assert.equal(joined, false)
    const { status, text } = await readiness(peer)
    assert.equal(status, 503)
    assert.match(text, /has not joined its fleet yet .*port 9 refuses connections/)

    // The peer also counts as joined if another peer dials it.
    const later = await begin('later', peer.addresses())
    await until('it has joined', async () => (await readiness(peer)).status === 200)
    assert.deepEqual(bootstrapProblems(), [])

    await Promise.all([peer.close(), later.close()])
    peer = await begin('joiner', bootstrap)
    assert.equal((await readiness(peer)).status, 200)
    await peer.close()
  })

  it('a peer joins through a reinstalled host with a new key, and reports the outdated id', async () => {
    const old = await begin('host', [])
    const [address] = old.addresses()
    const port = listened(old)
    await old.close()
    await rm(join(fleet.directory, 'host'), { recursive: true })
    const renewed = await begin('host', [], port)
    const peer = await begin('neighbour', [address!])
    await until('they are neighbours', () => peer.status().neighbours.includes(renewed.id))
    assert.equal((await readiness(peer)).status, 200)
    const [problem, ...others] = peer.status().problems ?? []
    assert.deepEqual([problem?.value, problem?.grade, others], [address, 'poor', []])
    assert.match(problem!.cause, new RegExp(`another peer, ${renewed.id}, responds .* configured id is outdated`))
    assert.equal(problem!.fix, `change it to ${port}/p2p/${renewed.id}`)
  })

  it('a peer that does not join within its time limit exits and reports why', async () => {
    const bootstrap = [`/ip4/127.0.0.1/tcp/9/p2p/${await idOf('nobody')}`]
    const data = join(fleet.directory, 'impatient')
    await assert.rejects(createPeer({ data, root: fleet.keys.rootBytes, bootstrap, joinTimeoutMs: 1_000 }), {
      name: 'NotJoined',
      message: /port 9 refuses connections.* after 1s/
    })
    const late = await fleet.spawn('late', 'g0', bootstrap, { flags: ['--join-timeout', '1s'] })
    const [code] = (await once(late.process, 'exit')) as [number]
    assert.deepEqual([code, /NotJoined: .*port 9/.test(late.stderr.join('\n'))], [3, true])
    const [first] = started
    const joined = await createPeer({
      data,
      root: fleet.keys.rootBytes,
      bootstrap: first!.addresses(),
      joinTimeoutMs: 30_000
    })
    assert.equal(joined.status().joined, true)
    await joined.close()
  })
})
