/** `upstart run` and the releases that wait, on a practice fleet. The tests follow one application, so each depends on those before it. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { globSync, rmSync } from 'node:fs'
import { findProgram, isEnding, processIds, readProcessFile } from '../../../../../node/base/os/processes.ts'
import { linkLocally } from '../../../../../node/cli/applications/tasks/peer-link.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { openChannel } from '../../../../../node/platform/applications/daemon/tasks/task-protocol.ts'
import { quoteWords } from '../../../../../src/shell-words.ts'
import { until } from '../../../../harness/fleet.ts'
import { Repository } from '../../../../harness/repository.ts'
import { BOUND_MS, DeskFleet, UPSTART } from './desk-fleet.ts'

describe('tasks, on a practice fleet', function () {
  this.timeout(600_000)
  let fleet: DeskFleet

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    fleet = new DeskFleet()
    await fleet.create()
  })
  after(() => fleet?.close())

  const listTasks = async () => JSON.parse(await fleet.upstart('tasks --json')).tasks as { number: number }[]
  /** A script that ignores every signal, and leaves a process in another session. Both have the mark among their arguments. */
  const stubborn = (mark: string): string[] => {
    const script = `trap '' HUP TERM; setsid sh -c 'sleep 600; :' ${mark} & echo ready; sleep 600; :`
    return ['sh', '-c', script]
  }
  const isTaskOf = (mark: string) => (pid: number) => {
    const line = readProcessFile(pid, 'cmdline')
    return line.startsWith('sh\0') && line.includes(mark) && !isEnding(pid)
  }
  async function untilGone(mark: string): Promise<void> {
    await until('no process of the task is left', () => !processIds().some(isTaskOf(mark)), BOUND_MS)
  }

  for (const way of ['directly', 'over ssh']) {
    const environment = () => (way === 'over ssh' ? fleet.overSsh() : {})
    const run = (script: string) => fleet.start([...UPSTART, 'run', '--', 'sh', '-c', script], environment())

    it(`Y40: a task has the environment of the version, and its pipes and its exit code pass unchanged (${way})`, async () => {
      const task = run('echo $MODE $UPSTART_VERSION $PWD $(ls data | head -1) >&2; cat; exit 255')
      const input = randomBytes(3_000_000)
      await task.finish(255, input)
      assert.ok(task.output.equals(input))
      assert.equal(task.errors, 'live 1 /application/files/object desk.db\n')
    })

    it(`Y40: signals reach a task that does not read its input (${way})`, async () => {
      const task = run(`trap 'echo caught' USR2; echo ready; while :; do sleep 0.1; done`)
      task.child.stdin.on('error', () => undefined).write(Buffer.alloc(5_000_000))
      await task.untilPrinted('ready')
      task.child.kill('SIGUSR2')
      await task.untilPrinted('caught')
      task.child.kill('SIGTERM')
      assert.equal(await task.code, 143)
    })

    it(`Y40: in a terminal, a task gets one of the same size, and Ctrl-C is its own (${way})`, async function () {
      if (findProgram('script') === null) return this.skip() // lacks: script
      const inner = `trap 'exit 7' INT; echo $TERM $(stty size); printf '?@'; read line; echo "got $line"; sleep 600`
      const line = quoteWords([...UPSTART, 'run', '--', 'sh', '-c', inner])
      const outer = `stty rows 31 cols 99; before=$(stty -g); ${line}; echo "code $?"; [ $before = $(stty -g) ]`
      const terminal = fleet.start(['script', '-qec', outer, '/dev/null'], {
        ...environment(),
        TERM: 'vt100',
        SHELL: '/bin/sh'
      })
      await terminal.untilPrinted('vt100 31 99\r\n?@')
      terminal.child.stdin.write('héllo\r')
      await terminal.untilPrinted('got héllo\r\n')
      terminal.child.stdin.write('\x03')
      await terminal.untilPrinted('code 7')
      assert.equal(await terminal.code, 0)
    })
  }

  it('Y40: on the host itself it needs no option, and history has its exit code but not its arguments', async () => {
    const host = new Repository(`${fleet.directory}/etc`).write({
      'peer.yaml': `data: ${fleet.data}\nroot: root.json\n`
    })
    const words = [...UPSTART, 'run', '--', 'sh', '-c', 'exit 42', 'hunter2', '--json']
    assert.equal(await fleet.start(words, { UPSTART_PEER_CONFIG: host.path('peer.yaml') }, '/').finish(42), '')
    assert.equal((await fleet.tasksInHistory()).at(-1)?.exitCode, 42)
    const history = await fleet.upstart('history')
    assert.match(history, /Desk 1 on .+: task \d+ exited with code 42/)
    assert.doesNotMatch(history + (await fleet.upstart('history --json')), /hunter2/)
  })

  it('a wrong command line, service or program has one cause', async () => {
    assert.match(await fleet.upstart('run python3 manage.py', 2), /no command to run; write it after "--"/)
    assert.match(await fleet.upstart('run ls -l', 2), /unknown option '-l'; write the command after "--"/)
    assert.match(await fleet.upstart('tasks Deks', 1), /no application from a service file named Deks.*Desk/)
    const missing = fleet.run('no-such-program')
    await missing.finish(127)
    assert.match(missing.errors, /no-such-program, which is missing/)
    const quoted = fleet.run('ls -l')
    await quoted.finish(127)
    assert.match(quoted.errors, /"ls -l" is not a program; .*"sh -c"/)
  })

  it('Y40: a release waits for a task that outlives a restart, and keeps every row', async () => {
    const task = await fleet.run('node', 'write.cjs').untilPrinted('.')
    await fleet.upstart('restart Desk')
    await fleet.release()
    await fleet.untilWaits('task')
    const waiting = await fleet.start([...UPSTART, 'deploy']).untilPrinted('while the old version serves')
    await task.untilPrinted(`${task.output}...`)
    const committed = (await task.finish()).length
    await waiting.finish()
    const told = /^(\S+) …\w+ waits for task \d+, .* see "upstart tasks Desk --host \1"$/gm
    assert.equal(waiting.errors.match(told)?.length, 1, waiting.errors)
    await fleet.untilServes()
    assert.deepEqual(await fleet.ask(), { version: fleet.version, rows: committed })
  })

  it('Y40: a rollback waits too, and the problem has a command that ends the task', async () => {
    const task = await fleet.run(...stubborn('mark-of-undo')).untilPrinted('ready')
    await fleet.upstart('undo Desk')
    fleet.version += 1
    await fleet.untilWaits('task')
    const [end] = await fleet.untilProblem('task')
    const { forecast } = await fleet.status()
    assert.equal(forecast?.state, 'needs-operator')
    assert.match(forecast.text, /waits for task \d+/)
    assert.match(await fleet.upstart(end!), /has been ended/)
    assert.ok(!processIds().some(isTaskOf('mark-of-undo')))
    await task.finish(137)
    assert.match(task.errors, /was ended, because an operator has run/)
    await fleet.untilServes()
  })

  it('Y40: a task that begins during a switch runs in the new version', async () => {
    await fleet.release({ slow: '' })
    const migrating = await fleet.untilMigrating()
    const task = await fleet.run('sh', '-c', 'echo $UPSTART_VERSION').untilPrinted('waiting: Desk is switching')
    rmSync(migrating)
    assert.equal(await task.finish(), `${fleet.version}\n`)
    await fleet.untilServes()
  })

  it('Y41: a write from outside during the migration makes the old version serve again, and is kept', async () => {
    const database = await fleet.findDatabase()
    const before = await fleet.ask()
    await fleet.release({ slow: '' })
    const migrating = await fleet.untilMigrating()
    const written = await fleet.start([process.execPath, 'write.cjs', database]).finish()
    rmSync(migrating)
    assert.deepEqual(await fleet.ask(), { version: before.version, rows: before.rows + written.length })
    rmSync(await fleet.untilMigrating())
    await fleet.untilServes()
    assert.equal((await fleet.ask()).rows, before.rows + written.length)
  })

  it('Y40: a return to the earlier data waits for a task', async () => {
    const task = await fleet.run('sh', '-c', 'echo ready; cat').untilPrinted('ready')
    await fleet.upstart('undo Desk --restore-data --yes')
    fleet.version += 1
    await fleet.untilWaits('task')
    await task.finish()
    await fleet.untilServes()
  })

  it('Y41: a release waits while another process has the database open, and keeps every row', async () => {
    const database = await fleet.findDatabase()
    const { rows } = await fleet.ask()
    const holder = await fleet.start([process.execPath, 'write.cjs', database]).untilPrinted('.')
    const worker = await fleet.findWorker()
    rmSync(fleet.app.path('slow'), { force: true })
    await fleet.release()
    await fleet.untilWaits('database')
    assert.equal(await fleet.findWorker(), worker)
    assert.match(await fleet.upstart('tasks'), new RegExp(`process ${holder.child.pid} .* has data/desk.db open`))
    const committed = (await holder.finish()).length
    await fleet.untilServes()
    assert.equal((await fleet.ask()).rows, rows + committed)
  })

  for (const [index, override] of ['for one release', 'for good'].entries())
    it(`Y41: the operator can override that wait ${override}`, async () => {
      const holder = await fleet.start([process.execPath, 'write.cjs', await fleet.findDatabase()]).untilPrinted('.')
      await fleet.release()
      await fleet.untilWaits('database')
      await fleet.upstart((await fleet.untilProblem('open-database'))[index]!)
      await fleet.untilServes()
      await fleet.untilProblem('replaced-database')
      holder.child.kill()
    })

  it('Y40: a task whose command is killed, or whose connection falls silent, leaves no process', async () => {
    const killed = await fleet.run(...stubborn('mark-of-kill')).untilPrinted('ready')
    const link = await linkLocally(fleet.data)
    const ready = Promise.withResolvers<void>()
    const channel = openChannel(link.stream, { started: () => undefined, output: () => ready.resolve() })
    const pings = setInterval(() => channel.notify('ping'), 50)
    const lost = assert.rejects(
      channel.request('run', { words: stubborn('mark-of-silence'), isMerged: true, pingMs: 300 })
    )
    await ready.promise.finally(() => clearInterval(pings))
    assert.ok(processIds().some(isTaskOf('mark-of-kill')))
    killed.child.kill('SIGKILL')
    await Promise.all([lost, untilGone('mark-of-kill'), untilGone('mark-of-silence')])
    await until('no task is listed', async () => (await listTasks()).length === 0, BOUND_MS)
  })

  it('Y40: a task dies with its peer, holds no later release back, and is in the history', async () => {
    const task = await fleet.run(...stubborn('mark-of-crash')).untilPrinted('ready')
    await fleet.release()
    await fleet.untilWaits('task')
    fleet.killPeer()
    await task.finish(1)
    assert.match(task.errors, /the connection to the peer was lost/)
    await untilGone('mark-of-crash')
    await fleet.upstart('fleet new shop --local 2')
    await fleet.untilServes()
    assert.ok((await fleet.tasksInHistory()).some(({ text }) => text.endsWith('was cut off when its peer died')))
  })

  it('Y40: --host is needed only if the hosts have separate data', async () => {
    const page = new Repository(fleet.app.path('page')).write({
      'upstart-service.yaml': 'name: Page\ncommand: node page.cjs\nhosts: each\noverlap: true\n',
      'page.cjs': `require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)`
    })
    fleet.app.commit('Add a page')
    await fleet.upstart('deploy page')
    await fleet.untilStatus(
      'both hosts run Desk',
      ({ peers }) => peers.filter((one) => one.objects['Desk']?.serving).length === 2
    )
    const unnamed = fleet.run('true')
    await unnamed.finish(2)
    assert.match(unnamed.errors, /Desk runs on \S+, \S+, and each host has its own data; choose a host with --host/)
    await fleet.start([...UPSTART, 'run', '--host', fleet.host, '--', 'test', '-f', 'server.cjs']).finish()
    await fleet.start([...UPSTART, 'run', '--', 'test', '-f', 'page.cjs'], {}, page.directory).finish()
  })

  it('Y40: a task keeps its code while a restart with "overlap" moves the service to another directory', async () => {
    const words = ['run', 'Page', '--host', fleet.host, '--', 'sh', '-c', 'echo ready; cat; test -f page.cjs']
    const task = await fleet.start([...UPSTART, ...words]).untilPrinted('ready')
    const list = (): string[] => globSync(`${fleet.data}/objects/Page/*/files`)
    await fleet.upstart('restart Page')
    await until(
      'the old process has exited',
      async () => (await fleet.upstart(`logs Page --host ${fleet.host} --no-follow`)).includes('has ended'),
      BOUND_MS
    )
    assert.equal(list().length, 2)
    await task.finish()
    await until('the old directory is removed', () => list().length === 1, BOUND_MS)
  })

  it('Y40: the removal of its service ends a task, and so does the stop of its peer', async () => {
    const start = (service: string) =>
      fleet
        .start([...UPSTART, 'run', service, '--host', fleet.host, '--', 'sh', '-c', 'echo ready; cat'])
        .untilPrinted('ready')
    const [page, desk] = await Promise.all([start('Page'), start('Desk')])
    await fleet.upstart('remove Page --force')
    assert.equal(await page.code, 143)
    assert.match(page.errors, /because its service has been removed/)
    await fleet.upstart('fleet stop')
    assert.equal(await desk.code, 143)
    assert.match(desk.errors, /because its peer is stopping/)
  })
})
