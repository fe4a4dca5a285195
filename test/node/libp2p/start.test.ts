import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { globSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { promisify, stripVTControlCharacters } from 'node:util'
import { circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { buildSync } from 'esbuild'
import { PACKAGE_DIRECTORY } from '../../../node/base/startup/package.ts'
import { createPeer } from '../../../node/index.ts'
import { upstart } from '../../../node/libp2p.ts'
import { withOptionNames } from '../../../node/peer/config/options.ts'
import { selectAddresses } from '../../../node/peer/network/borrowed/node-addresses.ts'
import { Refusal } from '../../../src/errors.ts'
import { LiveFleet } from '../../harness/fleet.ts'
import { FAR, testFleet } from '../../src/upgrade/fleet.ts'
import { inProcess } from '../cli/in-process.ts'
import { addressesOf, isListed, Nodes, untilListed } from './nodes.ts'

describe('the start of the libp2p service (SPEC N40, N43)', () => {
  afterEach(() => nodes.stop())
  const fleet = LiveFleet.ofEachTest()
  const nodes = new Nodes(fleet)
  const run = (...args: string[]) => inProcess(fleet.directory, args, 'upstart')

  it('N40: the key is not copied to disk, and another key is refused', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const node = await nodes.start('a', {}, { privateKey })
    assert.equal(node.services.upstart.status().peer, node.peerId.toString())
    await node.stop()
    const seed = Buffer.from(privateKey.raw.subarray(0, 32))
    const files = globSync(join(fleet.directory, 'a/**')).filter((path) => statSync(path).isFile())
    const hasKey = (path: string) => [seed, seed.toString('hex')].some((form) => readFileSync(path).includes(form))
    assert.ok(files.length > 0)
    assert.deepEqual(files.filter(hasKey), [])
    await assert.rejects(nodes.start('a'), { name: 'Usage', fix: /privateKey/ })
    const asDaemon = createPeer({ data: join(fleet.directory, 'a'), root: fleet.keys.rootBytes })
    await assert.rejects(asDaemon, { fix: /libp2p node/ })
    await nodes.start('a', {}, { privateKey })
  })

  it('a key that is not Ed25519 is refused', async () => {
    const privateKey = await generateKeyPair('secp256k1')
    await assert.rejects(nodes.start('a', {}, { privateKey }), { name: 'Usage', fix: /Ed25519 .* privateKey/ })
  })

  it('a node that fails to start for another reason leaves no peer behind', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const failing = () => ({ beforeStart: () => Promise.reject(new Error('no luck')), start() {}, stop() {} })
    const root = join(fleet.directory, 'root.json')
    await assert.rejects(nodes.start('a', { root }, { privateKey, services: { failing } }), /no luck/)
    await nodes.start('a', { root }, { privateKey })
  })

  it('libp2p 2, whose registrar has no middleware, is refused', () => {
    const create = upstart({ data: join(fleet.directory, 'a'), root: fleet.keys.rootBytes })
    assert.throws(() => create({ registrar: { handle() {} } } as never), { name: 'Usage', message: /needs libp2p 3/ })
  })

  for (const entry of ['node/libp2p.ts', 'node/index.ts'])
    it(`${entry} refuses an old Node.js before it meets syntax that it cannot parse`, () => {
      const { inputs } = buildSync({
        ...{ absWorkingDir: PACKAGE_DIRECTORY, entryPoints: [entry], packages: 'external' },
        ...{ platform: 'node', format: 'esm', bundle: true, write: false, metafile: true }
      }).metafile
      const loaded = new Set([entry])
      for (const file of loaded)
        for (const { path, kind, external } of inputs[file]!.imports)
          if (kind === 'import-statement' && !external) loaded.add(path)
      const isTooNew = (file: string) =>
        /^\s*(await )?using /m.test(readFileSync(join(PACKAGE_DIRECTORY, file), 'utf8'))
      assert.deepEqual([...loaded].filter(isTooNew), [])
      const asOld = "Object.defineProperty(process.versions, 'node', { value: '24.10.0' })"
      const script = `${asOld}; await import('./${entry}')`
      const { stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', script], { cwd: PACKAGE_DIRECTORY })
      assert.match(String(stderr), /needs Node\.js 26 or newer, but this is 24\.10\.0/)
    })

  it('relative paths keep their meaning when the program changes its directory', async () => {
    const before = process.cwd()
    try {
      process.chdir(fleet.directory)
      const node = await nodes.start('a', { data: 'a', root: 'root.json' })
      await node.services.upstart.inject(fleet.statement({ what: 'pause', target: null }))
      await node.stop()
      process.chdir('a')
      await node.start()
      assert.equal(node.services.upstart.status().pauses.length, 1)
    } finally {
      process.chdir(before)
    }
  })

  it('D3: the directory stays locked after the program has read its files', async () => {
    await nodes.start('a')
    const data = join(fleet.directory, 'a')
    assert.equal((await run('backup', 'saved', '--data', 'a')).code, 0)
    readFileSync(join(data, 'peer.sqlite'))
    const script = `
      import { isStoreLocked } from './node/cli/on-host/peer-presence.ts'
      import { openStore } from './node/peer/store/store.ts'
      import { restore } from './node/platform/backups/restore.ts'
      const [data, backup] = process.argv.slice(1)
      const nameError = (act) => Promise.try(act).catch((error) => error.name)
      const restored = await nameError(() => restore({ backup, data, replace: true, members: [], say() {} }))
      console.log(isStoreLocked(data), await nameError(() => openStore(data)), restored)`
    const args = ['--input-type=module', '-e', script, data, join(fleet.directory, 'saved')]
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: PACKAGE_DIRECTORY })
    assert.equal(stripVTControlCharacters(stdout), 'true Locked Locked\n')
  })

  it('a node without identify is refused', async () => {
    const services = { upstart: upstart({ data: join(fleet.directory, 'a'), root: fleet.keys.rootBytes }) }
    await assert.rejects(nodes.stranger({ services }), { name: 'UnmetServiceDependenciesError' })
  })

  it('N43: an open fleet is refused on a node that strangers can reach', async () => {
    const refusal = { name: 'Usage', fix: /allowAnyCaller/ }
    const loopback = '/ip4/127.0.0.1/tcp/0'
    const appended = { listen: [loopback], appendAnnounce: ['/dns4/peer.example/tcp/443'] }
    const announced = { listen: [loopback], announce: ['/ip4/203.0.113.1/tcp/4001'] }
    for (const addresses of [
      { listen: ['/ip4/0.0.0.0/tcp/0'] },
      { listen: [loopback, '/p2p-circuit'] },
      announced,
      appended
    ])
      await assert.rejects(nodes.start('a', {}, { addresses, transports: [tcp(), circuitRelayTransport()] }), refusal)
    await nodes.start('a', { allowAnyCaller: true }, { addresses: announced })
  })

  it('errors name options instead of flags', async () => {
    const root = testFleet(0, FAR, true).rootBytes
    const cases = [
      [{ root: join(fleet.directory, 'missing.json') }, /^the option root .*missing\.json.*upstart root new --root/s],
      [{ root: '/dev/zero' }, /^the option root \/dev\/zero: it is larger than \d+ MiB/],
      [{ root }, /upstart admit 12D3.*the option ticket/s],
      [{ memoryLimitMib: 1 }, /^upstart: memoryLimitMib: /],
      [{ onLog: console }, /onLog is not a function/],
      [{ bootstrap: [7] }, /^upstart: bootstrap\.0: /],
      [{ listen: [] }, /listen is not an option/],
      [
        { joinTimeoutMs: 1000, bootstrap: [`/ip4/127.0.0.1/tcp/1/p2p/${(await nodes.stranger()).peerId}`] },
        /joinTimeoutMs/
      ]
    ] as const
    for (const [index, [init, message]] of cases.entries())
      await assert.rejects(nodes.start(`p${index}`, init as never), { message })
    const quoted = new Refusal('Usage', 'a--data is wrong', { fix: 'run "upstart return --data a"' })
    assert.equal(withOptionNames(quoted), quoted)
  })

  it('N40: the process gets no signal handlers, and the node can start again', async () => {
    const listeners = () => process.eventNames().map((name) => [name, process.listenerCount(name as never)])
    const before = listeners()
    const node = await nodes.start('a')
    assert.deepEqual(listeners(), before)
    await node.stop()
    assert.deepEqual(
      node.getProtocols().filter((one) => one.startsWith('/upstart/')),
      []
    )
    await assert.rejects(node.services.upstart.object('IntSet', 1).contains(1), { name: 'Unavailable' })
    assert.throws(() => node.services.upstart.status(), { name: 'Usage' })
    await node.start()
    assert.equal(node.services.upstart.status().name, 'a')
  })

  it('O31: a node remembers a host that it has met just before its stop', async () => {
    const node = await nodes.start('a')
    const other = await nodes.start('b')
    await other.dial(node.getMultiaddrs())
    await untilListed(node, other)
    await node.stop()
    await other.stop()
    await node.start()
    assert.ok(isListed(node, other))
  })

  it('a lock works without the key, and a backup says that it lacks the key', async () => {
    const privateKey = await generateKeyPair('Ed25519')
    const node = await nodes.start('a', {}, { privateKey })
    const locked = await run(
      'lock',
      '--reason',
      'a test',
      '--for',
      '1h',
      '--data',
      'a',
      '--root',
      'root.json',
      '--peer',
      addressesOf(node)[0]!
    )
    assert.deepEqual([locked.code, node.services.upstart.status().locks.length], [0, 1], locked.error)
    const backup = await run('backup', 'saved', '--data', 'a')
    assert.match(backup.out, /lacks the peer's private key/, backup.error)
    const restored = await run('restore', 'saved', '--data', 'b')
    assert.equal(restored.code, 0, restored.error)
    await node.stop()
    await assert.rejects(nodes.start('b'), { fix: /privateKey/ })
    await nodes.start('b', {}, { privateKey })
  })

  it('the published addresses fit into a record, with TCP first', () => {
    const sockets = Array.from({ length: 9 }, (_, at) => `/ip4/10.0.0.${at + 1}/tcp/1/ws`)
    const long = `/dns4/${'a.'.repeat(100)}example/tcp/1`
    const all = [long, '/ip4/127.0.0.1/tcp/1', ...sockets, '/ip4/10.0.0.1/tcp/2']
    assert.deepEqual(selectAddresses(all.map((one) => multiaddr(one))), ['/ip4/10.0.0.1/tcp/2', ...sockets.slice(0, 7)])
  })
})
