/**
 * SPEC J3, D7: released behaviour stays compatible. A fleet that an earlier release created keeps working with a mix of the
 * previous release and the current one. This covers peers, tools, files, and programs that were written for the previous release.
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { pino } from 'pino'
import { type Client, createClient, type RunningPeer, type Value } from '../../../../node/index.ts'
import { openStore } from '../../../../node/peer/store/store.ts'
import { memberOf } from '../../../../src/overlay/routing/candidate-order.ts'
import type * as Embedding from '../../../fixtures/release-programs/embedding.ts'
import type * as Memory from '../../../fixtures/release-programs/memory.ts'
import { startHere } from '../../../harness/embedded-peers.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import {
  exportSources,
  FrozenRelease,
  PREVIOUS,
  PROGRAMS,
  releases,
  releasesSince
} from '../../../harness/frozen-release.ts'
import { type Place, peerId, startPeer, upstart } from '../../../rigs/release-fixtures/programs.ts'
import { inProcess } from '../../cli/in-process.ts'

const STATEMENTS = 'abort approve exclude forget hasten leave pause resume retire retry revoke roster'.split(' ')
const SIGN = ['--sign', 'operator']
const NAMES = ['p1', 'p2', 'p3'] as const
const CLASSES = ['KV', 'Stock', 'Places']
type Name = (typeof NAMES)[number]

interface Member {
  readonly peer: string
  readonly addresses: string[]
  stop(): Promise<void>
}

/** The three remaining peers of the stored fleet. Each can run either release. */
class StoredPeers {
  readonly release: FrozenRelease
  /** The running peers. */
  readonly peers = new Map<Name, Member>()
  readonly live: LiveFleet
  /** The log lines of each peer that was started. */
  readonly logs: string[][] = []
  readonly #isEmbedded: boolean
  #client: Client | undefined

  /** @param isEmbedded whether the peers of the current release and their objects run in this process, which is much cheaper */
  constructor(release: FrozenRelease, isEmbedded: boolean) {
    this.release = release
    this.live = LiveFleet.in(release.old.directory)
    this.#isEmbedded = isEmbedded
  }

  async start(place: Place, name: Name): Promise<void> {
    const bootstrap = [...this.peers.values()].map(({ addresses }) => addresses[0]!)
    const isHere = this.#isEmbedded && place === this.release.present
    this.peers.set(name, await (isHere ? this.#embed(name, bootstrap) : this.#spawn(place, name, bootstrap)))
  }

  async #spawn(place: Place, name: Name, bootstrap: string[]): Promise<Member> {
    const flags = ['--root', 'root.json', '--group', 'shop', '--ticket', `${name}.ticket`, '--label', `zone=${name}`]
    flags.push(...bootstrap.flatMap((one) => ['--bootstrap', one]), ...CLASSES.flatMap((one) => ['--service', one]))
    const daemon = await startPeer(this.live.processes, place, name, ...flags)
    this.logs.push(daemon.stderr)
    const stop = async (): Promise<void> => {
      await this.live.processes.stop(daemon, 'SIGTERM')
      assert.equal(daemon.process.exitCode, 0)
    }
    return { peer: daemon.peer, addresses: daemon.addresses, stop }
  }

  async #embed(name: Name, bootstrap: string[]): Promise<Member> {
    const { release } = this
    const lines: string[] = []
    this.logs.push(lines)
    const files = { data: release.file(name), ticket: release.file(`${name}.ticket`) }
    const settings = { ...files, group: 'shop', labels: { zone: name }, classes: CLASSES, sandbox: 'none', bootstrap }
    const log = pino({}, { write: (line: string) => void lines.push(line) })
    const peer = await startHere(settings, readFileSync(release.file('root.json')), log)
    this.live.peers.push(peer)
    return { peer: peer.id, addresses: peer.addresses(), stop: () => peer.close() }
  }

  async end(name: Name): Promise<void> {
    const peer = this.peers.get(name)!
    this.peers.delete(name)
    await peer.stop()
  }

  id(name: Name): string {
    return this.peers.get(name)!.peer
  }

  /** Returns the flags that point `upstart` at a peer. */
  at(name: Name): string[] {
    return ['--peer', this.peers.get(name)!.addresses[0]!]
  }

  /** Waits until p1, p2 and p3 serve these versions of an object. */
  async serving(object: string, ...wanted: number[]): Promise<void> {
    const client = await this.#connect()
    let found: number[] = []
    const isSo = async () => {
      const { peers } = await client.status()
      found = NAMES.map((name) => {
        const { serving, phase, version } =
          peers.find((one) => one.peer === this.id(name) && one.remembered !== true)?.objects[object] ?? {}
        return serving === true && phase !== 'draining' ? version! : 0
      })
      return found.join() === wanted.join()
    }
    await until(`${object} is at ${wanted}`, isSo, 60_000, () => [found, this.blames()])
  }

  /** Returns the log lines in which a peer accused another peer of breaking a rule and disconnected it. */
  blames(): string[] {
    return this.logs.flat().filter((line) => line.includes('broke a rule'))
  }

  /** @param name the peer to call. By default, any peer is called. */
  async call(called: string, method: string, args: Value[], name?: Name): Promise<Value> {
    const [className, version] = called.split('@') as [string, string]
    const to = name === undefined ? ('any' as const) : { peer: this.id(name) }
    const client = await this.#connect()
    return await client.call({ class: className, version: Number(version), method, args, timeoutMs: 30_000, to })
  }

  async #connect(): Promise<Client> {
    const peers = [...this.peers.values()].map(({ addresses }) => addresses[0]!)
    this.#client ??= await this.live.client(peers, this.release.credentials)
    return this.#client
  }
}

/** The releases that support rollbacks, saved histories and in-memory classes. */
const later = releasesSince('0.1.0-a584021c')

it('every frozen release is tested', () => {
  const frozen = readdirSync(join(import.meta.dirname, '../../../fixtures/releases'))
  assert.deepEqual(frozen.sort(), releases.toSorted())
})

for (const name of releases) {
  // The quick suite only opens the fleet of the newest release.
  describe(`the fleet of release ${name} (SPEC J3, D7; real peers)${name === releases.at(-1) ? '' : ' @long'}`, function () {
    this.timeout(120_000)
    this.bail(true)
    const environment = {
      UPSTART_ROOT: 'root.json',
      UPSTART_TICKET: 'me.ticket',
      UPSTART_IDENTITY: 'me',
      UPSTART_PASSPHRASE: 'correct horse'
    }
    /** Defines a test for a feature that the first release lacks. */
    const itLater = (title: string, test: () => Promise<void>): void => {
      if (later.includes(name)) it(title, test)
    }
    let release: FrozenRelease
    let fleet: StoredPeers
    let hooks: ReturnType<typeof exportSources>
    let notes: RunningPeer | undefined
    /** The permits that the stores contained before their peers started. */
    let permits: string[]

    before(async () => {
      release = new FrozenRelease(name, ['*'], environment)
      // Peers of the previous release are always processes. Peers of this release are processes only in the newest fleet.
      fleet = new StoredPeers(release, name !== releases.at(-1))
      hooks = exportSources()
      Object.assign(process.env, environment)
      permits = NAMES.map((one) => {
        const store = openStore(release.file(one))
        const { holding, grants } = new Map(store.read()).get('permit') as { holding: boolean; grants: unknown[] }
        store.close()
        return `${one} ${holding ? 'holds' : 'gave'} ${grants.length}`
      })
      await fleet.start(release.present, 'p1')
      await Promise.all([fleet.start(release.old, 'p2'), fleet.start(release.present, 'p3')])
      await fleet.serving('KV', 2, 2, 2)
    })
    after(async () => {
      await notes?.close()
      await fleet.live.close()
      for (const key of Object.keys(environment)) delete process.env[key]
      hooks.deregister()
      release.remove()
    })

    /** Adds a note as a client of version 3. @returns all notes */
    async function note(added: string): Promise<unknown> {
      const sent = request({ socketPath: release.file('door'), path: '/notes', method: 'POST' }).end(added)
      const [answer] = (await once(sent, 'response')) as [IncomingMessage]
      return await json(answer)
    }

    if (name === PREVIOUS)
      it('J3: schedules keep their meaning, and a simulator scenario runs @long', async () => {
        const { default: defined } = await import(join(PROGRAMS, 'schedules.ts'))
        assert.deepEqual(JSON.parse(JSON.stringify(defined)), release.schedules)
        const result = await upstart(release.present, 'sim', join(PROGRAMS, 'scenario.yaml'))
        assert.partialDeepStrictEqual(Object.keys(result).sort(), Object.keys(release.answer('sim')).sort())
      })

    it('D7: a data directory from the middle of an upgrade opens intact', async () => {
      assert.deepEqual(permits, ['p1 gave 1', 'p2 gave 1', 'p3 holds 1'])

      const status = await release.upstart('status', ...fleet.at('p1'))
      const stored = release.answer('status')
      for (const field of ['fleet', 'peer', 'head', 'root', 'rosters'])
        assert.partialDeepStrictEqual(status[field], stored[field])
      assert.equal(status.log.at(-1).standing, 'good')
      const { items } = await release.upstart('history', '--last', '100', ...fleet.at('p1'))
      const known = new Set(items.map((one: unknown) => JSON.stringify(one)))
      const before = release.answer('history').items
      for (const one of before) assert.ok(known.has(JSON.stringify(one)), JSON.stringify(one))
      const kinds = new Set(before.flatMap((one: any) => one.statement?.what ?? []))
      assert.deepEqual([...kinds].sort(), STATEMENTS)
      for (const [key, value] of Object.entries({ greeting: 'hello', 'user/1': 'ann — ünïcode' }))
        assert.equal(await fleet.call('KV@1', 'get', [key]), value)
      assert.equal(((await fleet.call('KV2@2', 'get', ['shop', 'open'])) as { value: string }).value, 'yes')
    })

    it('N27: a client of a peer of the previous release finds the member for a key, even in an older roster', async () => {
      const root = readFileSync(release.file('root.json'))
      const client = await createClient({ root, peers: fleet.at('p2').slice(1), credentials: release.credentials })
      // Roster 1 has a member that left.
      const ids = NAMES.map((one) => fleet.id(one))
      const members = [...ids, release.answer('leave').statement.peer]
      const key = Array.from({ length: 100 }, (_, at) => `key ${at}`).find((one) =>
        ids.includes(memberOf(one, members))
      )
      const call = (roster: number, timeoutMs = 30_000) =>
        client.call({
          ...{ class: 'KV', version: 1, method: 'get', args: ['greeting'], timeoutMs },
          to: { group: 'shop', key: key!, roster }
        })
      for (const roster of [1, 2]) assert.equal(await call(roster), 'hello')
      await assert.rejects(call(3, 200), { name: 'Unavailable', message: /roster 3 of group shop is not known here/ })
      await client.close()
    })

    it('J3: its keys, roots, statements and upgrade files are valid, and the tools of each release work with peers of the other @long', async () => {
      assert.deepEqual(await release.upstart('root', 'verify', '2.root.json'), release.answer('root', 'verify'))
      const { path, ...shown } = await release.upstart('root', 'show', '-o', 'roots.json', ...fleet.at('p2'))
      assert.deepEqual(shown, release.answer('root', 'show'))
      // Sign with the encrypted key, which has already signed this upgrade.
      assert.equal((await release.upstart('sign', 'v3.upgrade', '--key', 'bob', '--root', path)).present, 2)
      await release.upstart('inject', 'pause.statement', ...fleet.at('p2'))
      await release.upstart('inject', 'v3.upgrade', ...fleet.at('p2'))
      await release.upstart('explain', ...fleet.at('p2'))
      await fleet.serving('Stock', 3, 3, 3)
      const { pauses } = await upstart(release.old, 'status', ...fleet.at('p1'))
      assert.equal(pauses.length, 2)
      for (const command of ['explain', 'history']) await upstart(release.old, command, ...fleet.at('p1'))
    })

    it('J3: a client and an embedded peer that were written for the previous release still run @long', async () => {
      const program = (await import(join(PROGRAMS, 'embedding.ts'))) as typeof Embedding
      const root = release.file('root.json')
      const old = fleet.at('p2').slice(1)
      const found = await program.look(readFileSync(root), old, release.credentials)
      assert.equal((found.answers[0] as { value: string }).value, 'yes')
      assert.equal(found.answers[1], 'hello')
      assert.deepEqual(found.errors, ['NoSuchMethod', 'Usage'])
      assert.equal(found.status.fleet, release.answer('status').fleet)
      const id = await peerId(release.present, 'p5')
      await release.upstart('admit', id, '--sign', 'admission', '-o', 'p5.ticket')
      notes = await program.startNotes(root, release.file('p5'), release.file('p5.ticket'), old, release.file('door'))
      await until('it serves notes', () => notes!.status().objects['Notes']?.serving === true)
      assert.deepEqual(await note('ink is out'), ['ink is out'])
    })

    it('J3: during the next upgrade, all peers call each other at both versions @long', async () => {
      await upstart(release.old, 'hold', fleet.id('p3'), ...SIGN, ...fleet.at('p1'))
      for (const one of NAMES) await fleet.call('Stock@3', 'add', ['ink'], one)
      const signers = ['--sign', 'bob', '--sign', 'carol', '--parent', 'v3.upgrade']
      // The check is the most expensive step, and all releases have the same specification, so it runs only once.
      const isChecked = name === releases.at(-1)
      const flags = ['-o', 'next.upgrade', ...signers, ...(isChecked ? [] : ['--no-check'])]
      // The sources of version 4 upgrade a class that the first release lacks, so its own upgrade file is used.
      const isPacked = later.includes(name)
      const packed = isPacked && (await release.upstart('pack', join(PROGRAMS, 'v4'), ...flags))
      if (isChecked) assert.deepEqual(packed.checked.classes, ['Inventory'])
      await upstart(release.old, 'inject', isPacked ? 'next.upgrade' : 'v4.upgrade', ...fleet.at('p1'))
      await fleet.serving('Stock', 4, 4, 3)
      await until('notes are upgraded', () => {
        const { version, serving } = notes!.status().objects['Notes']!
        return version === 4 && serving
      })
      assert.deepEqual(await note('ink is here'), ['ink is out', 'ink is here'])
      for (const one of NAMES) await fleet.call('Inventory@4', 'shelve', ['pen', `shelf of ${one}`], one)
      for (const [one, other] of NAMES.flatMap((one) => NAMES.map((other) => [one, other] as const))) {
        if (one === other) continue
        assert.equal(await fleet.call('Stock@3', 'ask', [fleet.id(other), 'ink'], one), true)
        assert.equal(await fleet.call('Inventory@4', 'ask', [fleet.id(other), 'ink'], one), 'hall')
        assert.equal(await fleet.call('Inventory@4', 'ask', [fleet.id(other), 'pen'], one), `shelf of ${other}`)
      }
    })

    itLater('E10: members of both releases and versions keep the values of their group @long', async () => {
      const guest = { name: 'ann', chairs: 2 }
      assert.deepEqual(await fleet.call('Places@4', 'seat', ['1A', guest], 'p1'), guest)
      assert.equal(await fleet.call('Places@3', 'take', ['1A', 'bob'], 'p3'), 'ann')
      assert.equal(await fleet.call('Places@3', 'take', ['1B', 'bob'], 'p3'), 'bob')
      assert.deepEqual(await fleet.call('Places@4', 'guest', ['1B'], 'p2'), { name: 'bob', chairs: 1 })
    })

    it('J3: each release continues from the data of the other, and the rollout completes @long', async () => {
      await fleet.end('p1')
      await fleet.start(release.old, 'p1')
      await fleet.end('p2')
      await fleet.start(release.present, 'p2')
      await release.upstart('unhold', fleet.id('p3'), ...SIGN, ...fleet.at('p1'))
      await fleet.serving('Stock', 4, 4, 4)
      for (const one of NAMES) {
        assert.equal(await fleet.call('Stock@3', 'has', ['ink'], one), true)
        assert.equal(await fleet.call('Inventory@4', 'shelfOf', ['pen'], one), `shelf of ${one}`)
      }
      assert.equal(await fleet.call('KV@1', 'get', ['greeting']), 'hello')
    })

    itLater('D34: a backup of it is restored, and its peer follows the others @long', async () => {
      await fleet.end('p1')
      await upstart(release.present, 'restore', 'backup', '--data', 'p1', '--replace')
      await fleet.start(release.present, 'p1')
      await fleet.serving('Stock', 4, 4, 4)
      assert.equal(await fleet.call('KV@1', 'get', ['user/1'], 'p1'), 'ann — ünïcode')
    })

    it('J3: no peer has mistaken another for a forger @long', () => {
      assert.ok(fleet.logs.every((lines) => lines.length > 0))
      assert.deepEqual(fleet.blames(), [])
    })
  })
}

for (const name of later) {
  describe(`sources and upgrade files of release ${name} (SPEC J3)${name === releases.at(-1) ? '' : ' @long'}`, function () {
    this.timeout(120_000)
    let release: FrozenRelease
    let peer: RunningPeer | undefined

    before(() => {
      release = new FrozenRelease(name, ['sets*', 'alice*'])
    })
    after(async () => {
      await peer?.close()
      release.remove()
    })

    const run = async (line: string): Promise<string> => {
      const { code, out, error } = await inProcess(release.old.directory, line.split(' '), 'upstart')
      assert.equal(code, 0, `${line}: ${out}${error}`)
      return out
    }

    it('U12: the rollback in a bundle restores the previous code', async () => {
      const root = readFileSync(release.file('sets.root.json'))
      peer = await startHere({ data: release.file('sets-peer'), sandbox: 'none' }, root)
      const at = `--root sets.root.json --peer ${peer.addresses()[0]}`
      const serves = (version: number) =>
        until(`it serves version ${version}`, () =>
          Object.values(peer!.status().objects).some((one) => one.version === version && one.serving)
        )
      await run(`inject sets1.upgrade ${at}`)
      await serves(1)
      await run(`call IntSet insert 1 --at 1 ${at}`)
      await run(`inject sets2.upgrade ${at}`)
      await serves(2)
      await run(`call ColorSet insertColor 2 red --at 2 ${at}`)
      await run(`undo --sign alice ${at}`)
      await serves(3)
      assert.equal(await run(`call IntSet contains 2 --at 1 ${at}`), 'true\n')
      assert.equal(await run(`call ColorSet getColor 2 --at 2 ${at}`), 'red')
    })

    it('a history that its check saved can be replayed', async () => {
      const kept = readdirSync(release.file('sets/flawed/.upstart-check')).filter((one) => one.endsWith('.json'))
      const id = kept[0]!.replace('.json', '')
      const args = ['check', 'sets/flawed', '--parent', 'sets1.upgrade', '--replay', id]
      const { code, out } = await inProcess(release.old.directory, args, 'upstart')
      assert.equal(code, 1)
      assert.match(out, /getColor/)
    })

    it('classes run in memory as before', async () => {
      const hooks = exportSources()
      try {
        const memory = (await import(join(PROGRAMS, 'memory.ts'))) as typeof Memory
        assert.deepEqual(await memory.remember(), ['hall', 'hall', true, { 'goods/ink': 'hall' }])
        assert.deepEqual(await memory.converted(), { new: { 'goods/pen': 'top' }, past: {} })
        assert.deepEqual(await memory.answered(), { go: true })
      } finally {
        hooks.deregister()
      }
    })
  })
}
