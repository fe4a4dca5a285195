import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BackupTurn } from '../../../../node/cli/on-host/backup-turn.ts'
import { readServerReport } from '../../../../node/peer/status/report-files/local-reports.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')
const note = (what: string): string => `echo "${what} $UPSTART_PEER" >> $C/journal`

describe('restarts and maintenance of a cluster (SPEC X21 to X24; real peers)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  const dataOf = (member: number): string => join(fleet.directory, `p${member}`)
  const turnOf = (member: number) => fleet.peers[member]!.status().peers.find(({ self }) => self)!.turn

  const restart = async (flags = '') => {
    const { code, out } = await toy.run(`restart Toy ${toy.operator} --interval 100ms --json ${flags}`.trim())
    return { code, ...JSON.parse(out) }
  }

  /** The command holds a lock and runs children, so it gets a process of its own. */
  const maintain = (member: number, ...words: string[]): Promise<Record<string, unknown>> =>
    new Promise((resolve, reject) => {
      const args = [UPSTART, 'maintain', '--json', '--data', dataOf(member), ...words]
      const env = { ...process.env, UPSTART_TEST_SPEED: '20' }
      execFile(process.execPath, args, { cwd: fleet.directory, env }, (error, out, said) =>
        out === '' ? reject(new Error(said)) : resolve({ code: error?.code ?? 0, ...JSON.parse(out) })
      )
    })

  it('X22: a restart takes the leader last, stops at the first failure, and a reload only sends the signal', async () => {
    await cluster.start(3, {
      // The script ignores the reload signal, because the trap is inherited.
      command: `trap '' USR1; exec ./server.sh`,
      reload: { signal: 'SIGUSR1' },
      check: '! test -e $C/bad-$UPSTART_PEER',
      leader: 'test -e $C/leader-$UPSTART_PEER',
      beforeStop: `${note('hand-over')}; echo $UPSTART_DONE | wc -w >> $C/done`
    })
    const { members: order } = await restart('--reload')
    assert.deepEqual([order.length, cluster.journal('stop 1'), cluster.journal('hand-over')], [3, [], []])
    const { pid } = (await readServerReport(dataOf(0)))!.servers['Toy']!
    assert.match(readFileSync(`/proc/${pid}/cmdline`, 'utf8'), /server\.sh/)

    cluster.set(`bad-${order[1]}`)
    const failed = await restart()
    assert.deepEqual(
      [failed.code, failed.outcome, failed.peer, cluster.journal('stop 1')],
      [1, 'failed', order[1], [order[0]]]
    )

    cluster.set(`bad-${order[1]}`, false)
    cluster.set(`leader-${order[0]}`)
    assert.equal((await restart()).outcome, 'done')
    const stops = [order[0], order[1], order[2], order[0]]
    assert.deepEqual([cluster.journal('stop 1'), cluster.journal('hand-over')], [stops, stops])
    assert.equal(readFileSync(join(fleet.directory, 'control/done'), 'utf8'), '0\n0\n1\n2\n')
  })

  it('X24: hosts take turns, nested commands share a turn, and a reboot keeps the turn until the boot id has changed', async () => {
    await cluster.start(3)
    const work = (member: number) =>
      `echo in >> work; '${process.execPath}' '${UPSTART}' maintain --data ${dataOf(member)} -- sleep 1; echo out >> work; exit ${member}`
    const results = await Promise.all([0, 1].map((member) => maintain(member, '--', 'sh', '-c', work(member))))
    assert.deepEqual(
      results.map(({ code, basis }) => [code, basis]),
      [
        [0, 'permit'],
        [1, 'permit']
      ]
    )
    assert.equal(readFileSync(join(fleet.directory, 'work'), 'utf8'), 'in\nout\nin\nout\n')

    // Neither a nested reboot that fails nor the death of the command shows that the host will stay up.
    const reboot = `'${process.execPath}' '${UPSTART}' maintain --data ${dataOf(2)} --reboot -- false; kill $$`
    assert.partialDeepStrictEqual(await maintain(2, '--reboot', '--reason', 'kernel', '--', 'sh', '-c', reboot), {
      outcome: 'rebooting',
      reason: 'the command was killed, possibly by a reboot'
    })
    await fleet.peers.pop()!.close()
    await cluster.until('the host is missed', () => fleet.peers[0]!.status().peers.some(({ missed }) => missed))
    assert.deepEqual(fleet.peers[0]!.status().concerns, [])
    assert.match(await toy.upstart('status --verbose'), /reboot \(kernel\): .* holds the permit of group g0 since/)
    await fleet.embed('p2', 'g0', { hosted: 'in processes' })
    await cluster.until('its server is ready', () => fleet.peers[2]!.status().objects['Toy']?.serving === true)
    const refused = await maintain(0, '--for', '2s', '--', 'true')
    assert.deepEqual([refused['code'], refused['ran'], turnOf(2)?.stage], [6, false, 'working'])
    const late = new BackupTurn(dataOf(0), () => undefined, 1_000)
    assert.deepEqual([await late.take(1), await late.take(5_000), late.note !== undefined], [false, true, true])

    const file = join(dataOf(2), 'turn-request.json')
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), boot: 'an earlier boot' }))
    assert.equal((await maintain(2, '--wait'))['outcome'], 'done')
    const backup = new BackupTurn(dataOf(0), () => undefined)
    await backup.take(5_000)
    assert.deepEqual([backup.note, turnOf(0)?.purpose, turnOf(0)?.basis], [undefined, 'backup', 'permit'])
    backup.end()
    await cluster.until('the turn of the backup is over', () => turnOf(0) === undefined)
  })

  it('X24: the command stops waiting for a server that keeps crashing after the work, and the turn goes on', async () => {
    await cluster.start(1, { command: '! test -e $C/broken && exec ./server.sh' })
    const { pid } = (await readServerReport(dataOf(0)))!.servers['Toy']!
    cluster.set('broken')
    const { code, reason } = await maintain(0, '--for', '1m', '--', 'sh', '-c', `kill -9 ${pid}; sleep 1`)
    assert.deepEqual([code, turnOf(0)?.purpose], [5, 'maintenance'])
    assert.match(String(reason), /^Toy has crashed \d+ times in a row$/)
    cluster.set('broken', false)
    assert.equal((await maintain(0, '--wait'))['outcome'], 'done')
  })

  it('X23: if the first unready member does not recover, the others restart only with --force', async () => {
    // A member is ready only once all three have restarted together.
    await cluster.start(3, {
      ready: `! test -e $C/expired || test "$(grep -c '^start' $C/journal)" -ge 7`,
      start: { within: '5s' }
    })
    cluster.set('expired')
    await cluster.until('all are down', () =>
      fleet.peers[0]!.status().peers.every(({ objects }) => !objects['Toy']!.serving)
    )
    const failed = await restart()
    assert.deepEqual(
      [failed.outcome, failed.remedy[0].action, cluster.journal('stop 1').length],
      ['failed', 'force', 1]
    )
    assert.match((await toy.run('status --json')).out, /upstart restart Toy --force/)
    assert.match(await toy.refused('restart Toy --force --sign key-2'), /forced restart/)
    await restart('--force')
    await cluster.allRun(1)
    assert.equal(cluster.journal('stop 1').length, 4)
  })
})
