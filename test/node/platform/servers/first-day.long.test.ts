/**
 * The trial of hooks, versions without a restart and `deploy --dry-run`, with two peers whose servers run in sandboxes if the
 * machine has them. The tests follow one service through its versions, so each depends on those before it.
 */
import assert from 'node:assert/strict'
import { globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PLACEHOLDER_HOOK } from '../../../../src/upgrade/server-recipe.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

const SERVER =
  '#!/bin/sh\necho "$MODE" >> starts\ntouch /tmp/$UPSTART_PEER.socket\ntrap "rm /tmp/$UPSTART_PEER.socket; exit" TERM\nwhile :; do sleep 3600 & wait; done\n'
const probeAs = (account: string): string =>
  `test -e /tmp/$UPSTART_PEER.socket || exit 1\nif test -e "$UPSTART_STATE/${account}.locked"; then echo ${account} is locked; exit 1; fi`

describe('the first day with a server', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofSuite()
  const operator = new ToyOperator(fleet)
  let peer: string
  before(async () => {
    process.env['UPSTART_SETTLE'] = '1s'
    const flags = ['--allow', 'network']
    const { addresses } = await fleet.processes.spawn({ name: 'p0', group: 'g0', bootstrap: [], flags })
    await fleet.processes.spawn({ name: 'p1', group: 'g0', bootstrap: addresses, flags })
    await fleet.rosters(await fleet.client(), 2)
    peer = `--peer ${addresses[0]}`
  })
  after(() => delete process.env['UPSTART_SETTLE'])

  function write(version: number, probe: string, recipe = {}, ofUpgrade = '', ofClass = ''): void {
    const source = join(fleet.directory, `db/v${version}`)
    mkdirSync(join(source, 'service'), { recursive: true })
    writeFileSync(join(source, 'service/server.sh'), SERVER, { mode: 0o755 })
    writeFileSync(join(source, 'service/ready.sh'), `#!/bin/sh\n${probe}\n`, { mode: 0o755 })
    const usual = { directory: './service', command: ['./server.sh'], ready: ['./ready.sh'], minReady: '0s' }
    const server = JSON.stringify({ ...usual, variables: { MODE: 'a' }, ...recipe })
    const upgrade = `{ version: ${version}, description: '', ${ofUpgrade} classes: { Db: { server: ${server}, ${ofClass} } } }`
    writeFileSync(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'\nexport default defineUpgrade(${upgrade})\n`
    )
  }
  const run = async (line: string) => JSON.parse((await operator.run(`${line} ${peer} --json`)).out)
  const deploy = (flags = '') => run(`deploy db ${operator.release} --for 2m ${flags}`)
  const plan = async (flags = '') => (await run(`deploy db --dry-run ${flags}`)).services[0]
  const directories = () => globSync(join(fleet.directory, 'p?/objects/Db/*/files/object'))
  async function assertDone(outcome: Promise<any>, starts: string) {
    const answer = await outcome
    assert.equal(answer.outcome, 'done', JSON.stringify(answer))
    assertStarts(starts)
    return answer
  }
  function assertStarts(modes: string): void {
    const found = directories().map((one) => readFileSync(join(one, 'starts'), 'utf8').replaceAll('\n', ''))
    assert.deepEqual(found, [modes, modes])
  }

  it('deploy refuses a placeholder', async () => {
    write(1, 'true', { ready: PLACEHOLDER_HOOK })
    assert.equal((await deploy()).error.name, 'CheckFailed')
    assert.equal((await run('deploy db --dry-run')).error.name, 'CheckFailed')
    write(1, probeAs('ann'))
    await assertDone(deploy(), 'a')
  })

  it('a dry run needs no key, and leaves the fleet and the directory as they are', async () => {
    write(2, probeAs('bob'))
    const { kind, members, rehearsal, rollback } = await plan()
    const [{ peers, changes, restarts, triedHooks }] = members
    assert.deepEqual([kind, rehearsal, rollback], ['server', 'none', 'yes'])
    assert.deepEqual([peers.length, changes, restarts, triedHooks], [2, ['ready.sh'], false, ['ready']])
    assert.deepEqual(readdirSync(join(fleet.directory, 'db')), ['v1', 'v1.upgrade', 'v2'])
    assert.equal((await run('status')).head.version, 1)
  })

  it('X26: a corrected hook reaches members that are all unready, and restarts none', async () => {
    for (const one of directories()) writeFileSync(join(one, 'ann.locked'), '')
    const areOverdue = async () =>
      (await run('status')).peers.every(({ objects: { Db } }: any) => !Db.serving && !Db.why)
    await until('both members report the fault', areOverdue, 120_000)
    await assertDone(deploy(), 'a')
  })

  it('X25: a hook that fails its trial changes nothing, and its output is shown', async () => {
    write(3, probeAs('ann'), { variables: { MODE: 'b' } })
    const answer = await deploy()
    assert.match(answer.reason, /ann is locked/)
    assertStarts('a')
  })

  it('X26: a rollback restarts no member that never ran the version', async () => {
    await run(`undo ${operator.release} -o db/v4.upgrade`)
    await assertDone(run('wait 4 --for 2m'), 'a')
  })

  it('X26: a version that changes the process restarts it, after a trial against the first process', async () => {
    write(5, probeAs('eve'), { variables: { MODE: 'b' } })
    assert.deepEqual((await plan()).members[0].reasons, ['"variables" changes'])
    await assertDone(deploy(), 'ab')
  })

  it('X25: the trial of a replacing version only warns', async () => {
    write(6, 'grep c starts', { variables: { MODE: 'c' } }, 'replaces: [5],', 'ways: { 4: null }')
    assert.equal((await assertDone(deploy('--no-undo'), 'abc')).warnings.length, 1)
  })
})
