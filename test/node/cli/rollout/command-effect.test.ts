/**
 * Runs every operator command in every state (SPEC C12). A command either takes effect, has already taken effect, is refused,
 * or has no effect. In the last two cases it says why and exits with a non-zero code. The output is compared with what the core
 * of a peer really did.
 */
import assert from 'node:assert/strict'
import { createPublicKey } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { programOf } from '../../../../node/cli/command-line.ts'
import { findObstacles, findUpgradeObstacles } from '../../../../node/cli/rollout/obstacles.ts'
import { createArchive } from '../../../../node/peer/bundles/archive.ts'
import type { Obstacle } from '../../../../node/peer/status/rollout/peer-obstacles.ts'
import { Refusal } from '../../../../src/errors.ts'
import { finishTarget } from '../../../../src/statements/statement.ts'
import { privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import { holdersByRole, signRoot } from '../../../../src/trust/root.ts'
import { parseEntry, signEntry } from '../../../../src/trust/signed-metadata.ts'
import { acceptanceTarget } from '../../../../src/upgrade/peer-rehearsal.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { FAR, testFleet, testManifest, testSigner } from '../../../src/upgrade/fleet.ts'
import { CoreConnection } from '../core-connection.ts'
import { runUpstart } from '../run-upstart.ts'

const FREELY = { when: { kind: 'immediately' as const }, constraints: [] }
const MANUAL = { when: { kind: 'manual' as const }, constraints: [] }
const UNKNOWN = 'e'.repeat(64)
const STATES = ['open', 'in force', 'lifted', 'ended', 'replaced', 'lapsed', 'clock late', 'unknown'] as const
type State = (typeof STATES)[number]

interface Order {
  /** The command line. `unknown` is the same command for something that the fleet does not have. */
  line: string
  unknown: string
  /** The command that reverts it. */
  lift?: string
  /** The precondition: either the host fails at version 2, or this command was run first. */
  after?: 'failure' | string
  /** The expected result in each state. */
  cells: string[]
}

const OTHER = 'other'
// biome-ignore format: a table
const ORDERS: Order[] = [
  //                                                             open    in force  lifted   ended    replaced lapsed   late     unknown
  row('pause 2',                    `pause ${UNKNOWN}`,         'acts    already   acts     none     none     refused  acts     none', { lift: 'resume' }),
  row('pause',                      '',                         'acts    already   acts     acts     acts     refused  acts     -', { lift: 'resume' }),
  row('hold region=eu',             'hold region=mars',         'acts    already   acts     acts     acts     refused  acts     refused', { lift: 'unhold region=eu' }),
  row('hold other',                 'hold nobody',              'acts    already   acts     acts     acts     refused  acts     refused', { lift: 'unhold other' }),
  row('resume',                     `resume ${UNKNOWN}`,        'acts    refused   -        acts     acts     refused  acts     none', { after: 'pause' }),
  row('unhold region=eu',           'unhold region=mars',       'acts    refused   -        acts     acts     refused  acts     refused', { after: 'hold region=eu' }),
  row('inject pause.json',          '',                         'acts    already   refused  acts     acts     refused  acts     -', { after: 'pause --out pause.json', lift: 'resume' }),
  row('approve 2',                  `approve ${UNKNOWN}`,       'acts    already   -        none     none     refused  acts     none'),
  row('hasten 2',                   `hasten ${UNKNOWN}`,        'acts    already   -        none     none     refused  acts     none'),
  row('abort 2',                    `abort ${UNKNOWN}`,         'acts    already   -        already  none     refused  acts     acts'),
  row('retry 2',                    `retry ${UNKNOWN}`,         'acts    acts      -        none     none     refused  acts     none', { after: 'failure' }),
  row('retry 2 --discard-future',   '',                         'acts    acts      -        acts     acts     refused  acts     -'),
  row('undo',                       '',                         'acts    refused   -        acts     acts     acts     acts     -'),
  row('retire 1 --force',           `retire ${UNKNOWN} --force`, 'acts   already   -        acts     acts     refused  acts     none'),
  row('forget 1 --force',           `forget ${UNKNOWN} --force`, 'acts   already   -        acts     acts     refused  acts     none'),
  row('roster --group g',           'roster --group mars',      'acts    already   -        acts     acts     refused  acts     refused'),
  row('exclude other --group g',    'exclude nobody --group g', 'acts    already   acts     acts     acts     refused  acts     refused', { after: 'roster --group g', lift: 'roster --group g --members all' }),
  row('leave other',                'leave nobody',             'acts    already   -        acts     acts     refused  acts     refused'),
  row('revoke other',               'revoke nobody',            'acts    acts      acts     acts     acts     refused  acts     refused', { lift: 'admit other --out ticket' }),
  row('admit other --out ticket',   'admit nobody --out ticket', 'acts   acts      -        acts     acts     refused  acts     refused', { after: 'revoke other' }),
  row('root rotate --operator new.pub --out next.json && inject next.json', '', 'acts acts - acts acts acts acts -')
]

/** @param unknown The same command for something that the fleet does not have. */
function row(line: string, unknown: string, cells: string, more: Pick<Order, 'lift' | 'after'> = {}): Order {
  return { line, unknown, cells: cells.split(/ +/), ...more }
}

/** The commands that sign, but have no row above, each with the way in which it reports obstacles. */
const WITHOUT_ROW = {
  'only writes a file, which "inject" sends': ['pack', 'sign', 'root new'],
  'runs commands that have a row, and waits for their effect': ['deploy', 'host add', 'host remove'],
  'waits for the effect, and ends with the cause': ['restart', 'renew', 'findings', 'recover', 'remove', 'secrets'],
  'needs a run, and is tested in migrate-once.long.test.ts': ['migrate-again', 'stop-migration'],
  'has a test of its own below': ['accept', 'finish']
}

/** Builds the bundle of version 2, with a rollback to version 1. */
async function withRollback(fleet: string, first: string): Promise<Uint8Array> {
  const none = '0'.repeat(64)
  const code = await createArchive(new Map([['int-set.js', new Uint8Array([1])]]))
  const [known] = testManifest(fleet).classes
  const back = { ...known!, from: 'IntSet', schedule: FREELY, ways: [{ entry: first, transform: null }] }
  const change = { version: 3, parent: none, replaces: [none], classes: [back], bundle: pieceTable(code) }
  const manifest = new TextEncoder().encode(JSON.stringify(testManifest(fleet, change)))
  return await createArchive(
    new Map([
      ['undo/manifest.json', manifest],
      ['undo/bundle.tar', code]
    ])
  )
}

describe('the effects of operator commands', function () {
  this.timeout(120_000)
  let directory: string
  const at = (name: string): string => join(directory, name)
  const fleet = testFleet(0, FAR, true)

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-orders-'))
    for (const [name, n] of Object.entries({ root: 1, release: 2, release2: 3, operator: 5, admission: 7, new: 71 })) {
      const pem = privateKeyFromSeed(new Uint8Array(32).fill(n)).export({ format: 'pem', type: 'pkcs8' }) as string
      await writeFile(at(name), pem, { mode: 0o600 })
      const publicKey = createPublicKey(pem).export({ format: 'pem', type: 'spki' })
      await writeFile(at(`${name}.pub`), publicKey)
    }
    await writeFile(at('root.json'), fleet.rootBytes)
  })
  after(() => rm(directory, { recursive: true }))

  /** Creates a fleet of two peers that run version 1, with version 2 pending. */
  async function begin(
    { after }: Pick<Order, 'after'>,
    state: State
  ): Promise<{ core: CoreConnection; other: string }> {
    const core = new CoreConnection(fleet, { aheadMs: state === 'clock late' ? 1_800_000 : 0 })
    const first = core.upgrade()
    if (after === 'failure') core.failing.add(2)
    core.upgrade(
      after === 'failure' ? {} : { schedule: MANUAL },
      [],
      await withRollback(core.peer.queries.log.fleet, first)
    )
    const object = { version: 1, entry: first.slice(0, 16), lowest: 1, highest: 1, phase: 'idle' as const, target: 0 }
    const other = core.hear(201, { objects: { IntSet: { ...object, serving: true, reason: '', failed: [] } } })
    return { core, other }
  }

  /** Returns the keys of the role that a command needs. */
  function signersFor(line: string): string[] {
    if (line.startsWith('inject')) return []
    if (line.startsWith('undo')) return ['release', 'release2']
    return [line.startsWith('root') ? 'root' : /^(revoke|admit)/.test(line) ? 'admission' : 'operator']
  }

  async function give(core: CoreConnection, other: string, lines: string) {
    let last = { code: 0, answer: {} as any, text: '' }
    for (const line of lines.split(' && ')) {
      const words = line.split(' ').map((word) => {
        if (word === OTHER) return other
        return word === 'all'
          ? `${core.peer.queries.id},${other}`
          : /\.(json|pub)$|^ticket$/.test(word)
            ? at(word)
            : word
      })
      const where = ['--root', at('root.json'), '--peer', '/ip4/127.0.0.1/tcp/1', '--json']
      const signed = signersFor(line).flatMap((key) => ['--sign', at(key)])
      const out = line === 'undo' ? ['--out', at('undo.upgrade')] : []
      const ended = await runUpstart([...words, ...where, ...signed, ...out], core.connect)
      last = { code: ended.code, answer: JSON.parse(ended.out), text: ended.out.trim() }
      if (last.code !== 0) break
    }
    return last
  }

  /** Counts the documents that a peer has accepted, plus one if it accepts the ticket file. */
  function accepted({ peer }: CoreConnection): number {
    const { trust } = peer.queries.roots
    const text = existsSync(at('ticket')) ? readFileSync(at('ticket'), 'utf8') : undefined
    const isAdmitted = text !== undefined && peer.queries.admission.isGood(trust.openTicket(text))
    return peer.queries.statements.size + peer.queries.log.size + trust.roots.length + (isAdmitted ? 1 : 0)
  }

  /** Returns what an operator sees, without the fields that change over time. */
  const seen = (core: CoreConnection): string => {
    const { at: _, upMs, headline, concerns, fleetProblems, ...rest } = core.status()
    return JSON.stringify([core.commands, accepted(core), rest])
  }

  async function outcome(order: Order, state: State): Promise<string> {
    const { core, other } = await begin(order, state)
    const prepare = async (line: string) => {
      const { code, text } = await give(core, other, line)
      assert.equal(code, 0, `${line}, before ${order.line} (${state}): ${text}`)
    }
    if (order.after !== undefined && order.after !== 'failure') await prepare(order.after)
    if (state === 'in force' || state === 'lifted') await prepare(order.line)
    if (state === 'lifted') await prepare(order.lift!)
    if (state === 'ended')
      core.inject('statement', core.statement({ what: 'abort', target: core.peer.queries.log.head.hash }))
    if (state === 'replaced')
      core.upgrade({ schedule: MANUAL }, [2], await createArchive(new Map([['int-set.js', new Uint8Array([3])]])))
    if (state === 'lapsed') core.inject('root', rotated())
    await rm(at('ticket'), { force: true })
    const before = seen(core)
    const size = accepted(core)
    const { code, answer, text } = await give(core, other, state === 'unknown' ? order.unknown : order.line)
    const isChanged = accepted(core) > size
    const told = code !== 0 ? (answer.error === undefined ? 'none' : 'refused') : answer.already ? 'already' : 'acts'
    assert.equal(isChanged, told === 'acts', `${order.line} (${state}) says "${told}": ${text}`)
    if (told === 'acts') assert.notEqual(seen(core), before, `${order.line} (${state}) shows nothing: ${text}`)
    else assert.match(answer.error?.message ?? answer.notes?.[0] ?? answer.hash, /\w{4}/, `${order.line} (${state})`)
    return told
  }

  /** Returns a root that replaces the operator and admission keys. */
  function rotated(): Uint8Array {
    const { root } = fleet.trust
    const others = { keys: [testSigner(70).key], threshold: 1 }
    const roles = { ...holdersByRole(root), operator: others, admission: others }
    return signRoot({ roles, expiresMs: FAR, after: { root, entries: [], statements: [] } }, [testSigner(1)])
  }

  for (const order of ORDERS)
    it(order.line, async () => {
      const expected = order.cells
      const found: string[] = []
      for (const [index, state] of STATES.entries())
        found.push(expected[index] === '-' ? '-' : await outcome(order, state))
      const rows = STATES.map((state, index) => `${state}: ${found[index]}`)
      assert.deepEqual(
        rows,
        STATES.map((state, index) => `${state}: ${expected[index]}`)
      )
    })

  it('a pause that precedes the first version is listed, and can be lifted', async () => {
    const core = new CoreConnection(fleet)
    assert.equal((await give(core, '', 'pause')).code, 0)
    assert.equal(core.status().pauses.length, 1)
    assert.equal((await give(core, '', 'resume')).code, 0)
    assert.deepEqual(core.status().pauses, [])
  })

  describe('C12: obstacles', () => {
    const kinds = (obstacles: Obstacle[] = []): string[] => obstacles.map(({ kind }) => kind)
    const running = (core: CoreConnection): number => core.status().objects['IntSet']!.version
    const ofEntry = async (core: CoreConnection, hash: string) =>
      findUpgradeObstacles(await core.connect(), parseEntry(core.peer.queries.log.get(hash)!.bytes))
    async function follow(core: CoreConnection, obstacles: Obstacle[]): Promise<void> {
      for (const { command } of obstacles.flatMap(({ remedy }) => remedy[0]!.steps)) {
        const { code, text } = await give(core, '', command!.argv.slice(1).join(' '))
        assert.equal(code, 0, text)
      }
    }

    it('every command that signs is accounted for', () => {
      const signing = programOf()
        .commands.flatMap((one) => [one, ...one.commands])
        .filter(({ options }) => options.some(({ long }) => long === '--sign-with'))
        .map((one) => `${one.parent!.name()} ${one.name()}`.replace('upstart ', ''))
      const others = signing.filter((name) => !ORDERS.some(({ line }) => `${line} `.startsWith(`${name} `)))
      assert.deepEqual(others.sort(), Object.values(WITHOUT_ROW).flat().sort())
    })

    // A ticket is not sent to the fleet, and a hold of another peer does not concern the unreachable one.
    for (const order of ORDERS.filter(({ line }) => !/^(admit|hold other)/.test(line)))
      it(`${order.line} names a peer that it cannot reach`, async () => {
        const { core, other } = await begin(order, 'open')
        const { objects } = core.status().peers.find(({ peer }) => peer === other)!
        const lost = core.hear(202, { objects, labels: { region: 'eu' } })
        const before = order.line.startsWith('leave') ? 'roster --group g' : order.after
        if (before !== undefined && before !== 'failure') await give(core, other, before)
        core.unreachable.add(lost)
        const { code, answer, text } = await give(core, other, order.line)
        const found = (answer.obstacles as Obstacle[] | undefined)?.find(({ kind }) => kind === 'unreachable')
        assert.deepEqual([code, found?.peers], [0, [lost]], text)
      })

    for (const [lines, expected, version] of [
      ['approve 2', [], 2],
      ['hasten 2', [], 2],
      ['pause 1 && approve 2', [], 2],
      ['pause --service Other --force && approve 2', [], 2],
      ['pause && approve 2', ['pause'], 2],
      ['pause && undo', ['pause'], 3],
      ['pause && approve 2 && approve 2', ['pause'], 2],
      ['pause && approve 2 --out approval.json && inject approval.json', ['pause'], 2],
      ['hold region=eu && hasten 2', ['hold'], 2],
      ['pause && hold region=eu && resume', ['hold', 'approval'], 2],
      ['pause && hold region=eu && unhold region=eu', ['pause', 'approval'], 2]
    ] as const)
      it(`${lines}: ${expected.join(' and ') || 'nothing'} keeps the peer from upgrading`, async () => {
        const { core, other } = await begin({}, 'open')
        const { obstacles = [] } = (await give(core, other, lines)).answer
        assert.deepEqual([kinds(obstacles), running(core)], [expected, expected.length === 0 ? version : 1])
        await follow(core, obstacles)
        assert.equal(running(core), version)
      })

    it('the text has a warning with the remedy', async () => {
      const { core, other } = await begin({}, 'open')
      await give(core, other, 'pause')
      const flags = ['--root', at('root.json'), '--peer', '/ip4/127.0.0.1/tcp/1', '--sign', at('operator')]
      const { out } = await runUpstart(['approve', '2', ...flags], core.connect)
      assert.match(out, /^warning: a pause keeps the peers from installing version 2; lift it: upstart resume \w+$/m)
    })

    it('undo says what it has sent, and leaves the hash to the JSON', async () => {
      const { core } = await begin({}, 'open')
      const flags = ['--root', at('root.json'), '--peer', '/ip4/127.0.0.1/tcp/1', '--out', at('undo.upgrade')]
      const keys = signersFor('undo').flatMap((key) => ['--sign', at(key)])
      const { out } = await runUpstart(['undo', ...flags, ...keys], core.connect)
      assert.match(out, /^sent version 3, which restores the code from before version 2 \(\w+\)$/m)
      assert.doesNotMatch(out, /[0-9a-f]{12}/)
    })

    it('an upgrade waits for whatever holds an earlier version, unless it replaces that version', async () => {
      for (const [after, kind] of [
        ['', 'approval'],
        ['failure', 'rolled-back'],
        ['abort 2', 'aborted']
      ] as const) {
        const { core, other } = await begin({ after }, 'open')
        if (kind === 'aborted') await give(core, other, after)
        assert.deepEqual([kinds(await ofEntry(core, core.upgrade())), running(core)], [[kind], 1])
        assert.deepEqual([kinds(await ofEntry(core, core.upgrade({}, [2, 3]))), running(core)], [[], 4])
      }
    })

    it('a retry and an acceptance do not name what they clear', async () => {
      const { core, other } = await begin({ after: 'failure' }, 'open')
      assert.deepEqual(kinds((await give(core, other, 'pause && hasten 2')).answer.obstacles), ['pause', 'rolled-back'])
      const status = core.status()
      status.fleetProblems!.find(({ kind }) => kind === 'rolled-back')!.kind = 'rehearsal-finding'
      const acceptance = { what: 'approve', target: acceptanceTarget(status.head.hash, 'data') } as const
      assert.deepEqual(kinds(await findObstacles(await core.connect(), acceptance, status)), ['pause'])
      assert.deepEqual(kinds((await give(core, other, 'retry 2')).answer.obstacles), ['pause'])
    })

    it('the approval of a forked version names the fork', async () => {
      const { core } = await begin({}, 'open')
      const manifest = { ...core.peer.queries.log.at(2)!.manifest, description: 'a rival' }
      const bytes = signEntry(manifest, FAR, fleet.release.slice(0, 2))
      const [from] = core.status().peers.filter(({ self }) => !self)
      core.step({
        type: 'message',
        from: from!.peer,
        message: { kind: 'delta', entries: [bytes], statements: [], records: [], more: false }
      })
      assert.deepEqual(kinds((await give(core, '', `approve ${parseEntry(bytes).hash}`)).answer.obstacles), ['fork'])
    })

    it('the next roster lists an excluded peer that is running, even if that peer is the one that is asked', async () => {
      const { core, other } = await begin({}, 'open')
      await give(core, other, 'roster --group g')
      await give(core, other, `exclude ${core.peer.queries.id} --group g`)
      assert.deepEqual(core.status().rosters[0]!.excluded, [core.peer.queries.id])
      await give(core, other, 'roster --group g')
      const { number, members, excluded } = core.status().rosters[0]!
      assert.deepEqual([number, members.includes(core.peer.queries.id), excluded], [2, true, []])
    })

    it('a rolling upgrade needs a roster that lists the peer', async () => {
      const { core, other } = await begin({}, 'open')
      const hash = core.upgrade(
        { schedule: { ...FREELY, constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }] } },
        [2]
      )
      assert.deepEqual([kinds(await ofEntry(core, hash)), running(core)], [['roster'], 1])
      await give(core, other, 'roster --group g --members other')
      const obstacles = await ofEntry(core, hash)
      assert.deepEqual(obstacles[0]!.peers, [core.peer.queries.id])
      await follow(core, obstacles)
      assert.deepEqual(await ofEntry(core, hash), [])
    })

    it('an unfinished server holds the next version, and a crashing member holds "finish"', async () => {
      const { core, other } = await begin({}, 'open')
      await give(core, other, 'approve 2')
      const next = { what: 'approve', target: core.upgrade({ schedule: MANUAL }) } as const
      const status = core.status()
      const connection = await core.connect()
      const second = status.log[1]!
      second.servers = [{ object: 'IntSet', ports: [], finish: true, undo: null, downgradeTo: null }]
      assert.deepEqual(kinds(await findObstacles(connection, next, status)), ['unfinished'])
      second.ordered!.push('finish')
      assert.deepEqual(await findObstacles(connection, next, status), [])
      status.peers.find(({ self }) => self)!.objects['IntSet']!.crashes = 3
      const finish = { what: 'approve', target: finishTarget(second.hash) } as const
      assert.deepEqual(kinds(await findObstacles(connection, finish, status)), ['unhealthy'])
    })

    it('a status or a schedule that cannot be read does not count as "no obstacle"', async () => {
      const { core } = await begin({}, 'open')
      const refusal = new Refusal('NotAdmitted', 'no ticket')
      const closed = { status: () => Promise.reject(refusal), upgrade: () => Promise.reject(refusal) }
      // A status lists no schedules while no peer has the service.
      const earlier = core.status()
      for (const upgrade of earlier.log) delete upgrade.schedules
      for (const status of [refusal, earlier])
        assert.deepEqual(
          kinds(await findObstacles(closed, { what: 'hasten', target: core.peer.queries.log.head.hash }, status)),
          ['unchecked']
        )
    })
  })
})
