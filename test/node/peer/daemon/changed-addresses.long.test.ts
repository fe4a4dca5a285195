/** Real peers on hosts whose addresses change, vanish or respond slowly. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { readProblems } from '../../../../node/peer/config/setting-problems.ts'
import { hostIn } from '../../../../node/peer/network/address-strings.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { type Host, HostNetwork, NamespaceClient } from '../../../harness/host-network.ts'

const PATIENCE_MS = 180_000
const sourceOf = (path: string): string => new URL(`../../../../node/${path}`, import.meta.url).href
const evaluate = (host: Host, code: string): string =>
  host.run(process.execPath, '--input-type=module', '-e', code).trim()

describe('hosts whose addresses change (network namespaces)', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofEachTest()
  const clients: NamespaceClient[] = []
  let network: HostNetwork
  beforeEach(async function () {
    network = (await HostNetwork.create()) ?? this.skip() // lacks: the right to make network namespaces
  })
  afterEach(async () => {
    for (const client of clients.splice(0)) client.close()
    await network?.close()
  })
  function clientOn(host: Host, addresses: string[] = []): NamespaceClient {
    clients.push(new NamespaceClient(host, join(fleet.directory, 'root.json'), addresses))
    return clients.at(-1)!
  }
  const removeAddress = (host: Host) => host.run('ip', '-4', 'address', 'flush', 'dev', 'eth0')
  const addAddress = (host: Host, address: string) => host.run('ip', 'address', 'add', `${address}/24`, 'dev', 'eth0')

  it('O2: peers find each other after all of them have got new addresses', async () => {
    const lan = network.segment()
    const hosts = [1, 2].map((at) => network.host(`h${at}`).join(lan, `10.0.0.${at}/24`).route('10.0.0.100'))
    const flags = ['--listen', '/ip4/0.0.0.0/tcp/4001']
    const [one, other] = await Promise.all(
      hosts.map(({ name, inside }) => fleet.spawn(name, 'g', [], { inside, flags }))
    )
    const client = clientOn(hosts[0]!, [`/ip4/127.0.0.1/tcp/4001/p2p/${one!.peer}`])
    const knows = (ip: string) => async () =>
      (await client.status()).peers.some(({ addresses }) =>
        addresses.includes(`/ip4/${ip}/tcp/4001/p2p/${other!.peer}`)
      )
    await until('they have met', knows('10.0.0.2'), PATIENCE_MS)
    for (const host of hosts) removeAddress(host)
    for (const [at, host] of hosts.entries()) {
      addAddress(host, `10.7.0.${at + 1}`)
      host.route('10.7.0.100')
    }
    await until('they have met again', knows('10.7.0.2'), PATIENCE_MS)
  })

  it('N33: a host with many addresses announces first the one that works, and last that of a container bridge', async () => {
    const lan = network.segment()
    const hub = network.host('hub').join(lan, '10.0.0.1/24')
    const crowded = network.host('crowded')
    crowded.run('ip', 'link', 'add', 'docker0', 'up', 'type', 'veth', 'peer', 'name', 'guest')
    crowded.run('ip', 'link', 'set', 'guest', 'up')
    crowded.run('ip', 'address', 'add', '172.17.0.1/16', 'dev', 'docker0')
    const unused = [1, 2, 3, 4, 5, 6, 7, 8].map((at) => `10.1.${at}.1`)
    crowded.join(network.segment(), ...unused.map((ip) => `${ip}/24`)).join(lan, '10.0.0.2/24')
    const flags = ['--listen', '/ip4/0.0.0.0/tcp/4001', '--no-mdns']
    const first = await fleet.spawn('hub', 'g', [], { inside: hub.inside, flags })
    const { peer } = await fleet.spawn('crowded', 'g', first.addresses, { inside: crowded.inside, flags })
    const client = clientOn(hub, first.addresses)
    const announced = async () => (await client.status()).peers.find((one) => one.peer === peer)?.addresses ?? []
    await until('it announces that address', async () => hostIn((await announced())[0] ?? '') === '10.0.0.2')
    // A command on the peer's own host does not count as a working connection.
    const local = clientOn(crowded, [`/ip4/172.17.0.1/tcp/4001/p2p/${peer}`])
    await local.status()
    assert.deepEqual((await local.status()).omittedAddresses?.map(hostIn), [unused.at(-1), '172.17.0.1'])
  })

  it('J9: a peer serves without an address that it has used, and refuses a mistyped one', async () => {
    const host = network.host('host').join(network.segment(), '10.0.0.1/24')
    const listeners = ['--gateway', 'KV@1=127.0.0.1:8080', '--gateway', 'KV@1=10.0.0.1:8081', '--http', '10.0.0.1:7070']
    const start = (ip: string) =>
      fleet.spawn('p', 'g', [], { inside: host.inside, flags: ['--listen', `/ip4/${ip}/tcp/4001`, ...listeners] })
    const request = (url: string, init = {}) =>
      evaluate(host, `console.log(String((await fetch('${url}', ${JSON.stringify(init)})).status))`)
    const call = (at: string) =>
      request(`http://${at}/call/KV/put`, {
        method: 'POST',
        body: '["a", "b"]',
        headers: { 'upstart-deadline': '50000' }
      })
    const first = await start('10.0.0.1')
    const client = clientOn(host, first.addresses)
    await client.injectStatement(fleet.statement({ what: 'roster', group: 'g', number: 1, members: [first.peer] }))
    await client.injectUpgrade((await fleet.pack('kv/v1')).path)
    await until('it serves', async () => allAt(await client.status(), 'KV', 1, 1), PATIENCE_MS)
    await fleet.processes.stop(first, 'SIGTERM')

    removeAddress(host)
    await assert.rejects(start('10.0.0.11'), /cannot listen on \/ip4\/10\.0\.0\.11\//)
    await start('10.0.0.1')
    assert.equal(call('127.0.0.1:8080'), '200')
    const local = evaluate(
      host,
      `import { listLocalAddresses } from '${sourceOf('platform/hosts/installed-peer.ts')}'
      console.log(listLocalAddresses({ values: { listen: '/ip4/10.0.0.1/tcp/4001' } }, '${first.peer}').join())`
    ).split(',')
    const { problems } = await client.statusAt(local)
    assert.partialDeepStrictEqual(problems, [{ source: '--listen', value: '/ip4/10.0.0.1/tcp/4001', grade: 'bad' }])
    const listProblems = (): string[] =>
      readProblems(join(fleet.directory, 'p'))
        .map(({ source }) => source)
        .sort()
    await until(
      'all are reported',
      () => listProblems().join() === '--gateway,--http,--listen',
      PATIENCE_MS,
      listProblems
    )

    addAddress(host, '10.0.0.1')
    await until('none is reported', () => listProblems().length === 0, PATIENCE_MS, listProblems)
    assert.deepEqual((await client.statusAt(first.addresses)).addresses, first.addresses)
    assert.deepEqual([call('10.0.0.1:8081'), request('http://10.0.0.1:7070/healthz')], ['200', '200'])

    removeAddress(host)
    await until('the running peer reports the loss', () => listProblems().includes('--listen'), PATIENCE_MS)
    assert.equal((await client.statusAt(local)).peer, first.peer)
  })

  it('J9: a privileged port that is bound before its address exists accepts connections later', () => {
    const host = network.host('host').join(network.segment())
    const code = `import { execSync } from 'node:child_process'
      import { connect, createServer } from 'node:net'
      import { text } from 'node:stream/consumers'
      import { listenFreely } from '${sourceOf('base/os/free-bind.ts')}'
      for (const [ip, flag] of [['10.0.0.1', ''], ['fd00::1', 'nodad']]) {
        const server = createServer((socket) => socket.end(server.address().address)).listen({ fd: listenFreely(ip, 80) })
        execSync('ip address add ' + ip + ' dev eth0 ' + flag)
        console.log(await text(connect(80, ip)))
        server.close()
      }`
    assert.equal(evaluate(host, code), '10.0.0.1\nfd00::1')
  })

  it("J9: a missing address is reported for a socket from the unit's store, but not for that of a socket unit", () => {
    const code = `import { HeldSockets } from '${sourceOf('peer/listeners/held-sockets.ts')}'
      for (const LISTEN_FDNAMES of ['10.0.0.1%3A80', 'web.socket'])
        console.log((await new HeldSockets({ LISTEN_FDNAMES }).findAbsence({ host: '10.0.0.1', port: 80 }))?.code ?? 'none')`
    assert.equal(evaluate(network.host('host'), code), 'EADDRNOTAVAIL\nnone')
  })

  it('N31: a name with addresses of both families is reached although the connection takes a second', async () => {
    for (const address of ['3fff::1', '10.0.0.1']) network.name('peer.test', address)
    const host = network.host('host').join(network.segment(), '3fff::1/20', '10.0.0.1/24')
    // Node tries IPv6 first. The first packet is lost, and the kernel sends it again after a second.
    host.filter(`table ip6 loss {
      set seen { type inet_service; flags dynamic; }
      chain in { type filter hook input priority 0; tcp dport 4001 tcp sport != @seen add @seen { tcp sport } drop; }
    }`)
    const client = clientOn(host)
    const { peer } = await client.start({
      data: join(fleet.directory, 'p'),
      listen: ['/ip6/3fff::1/tcp/4001'],
      mdns: false
    })
    assert.equal((await client.statusAt([`/dns/peer.test/tcp/4001/p2p/${peer}`])).peer, peer)
  })
})
