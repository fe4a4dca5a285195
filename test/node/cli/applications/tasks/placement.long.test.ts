/** Labels, overlapping tasks and the commands that take a host away, on a practice fleet. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { mock } from 'node:test'
import { PACKAGE_DIRECTORY } from '../../../../../node/base/startup/package.ts'
import { linkLocally } from '../../../../../node/cli/applications/tasks/peer-link.ts'
import { FleetContext, peerOfHost } from '../../../../../node/cli/context/context-file.ts'
import { HostSetup } from '../../../../../node/cli/hosts/host-setup.ts'
import { LocalPeer } from '../../../../../node/cli/practice/local-peer.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { openChannel, type RunResult } from '../../../../../node/platform/applications/daemon/tasks/task-protocol.ts'
import { RemoteHost } from '../../../../../node/platform/hosts/remote-host.ts'
import { Repository } from '../../../../harness/repository.ts'
import { StandInHosts } from '../../../platform/hosts/stand-in-hosts.ts'
import { DeskFleet, UPSTART } from './desk-fleet.ts'

const readOwn = (path: string): string => readFileSync(join(PACKAGE_DIRECTORY, path), 'utf8')

describe('the places of workers and tasks, on a practice fleet', function () {
  this.timeout(600_000)
  let fleet: DeskFleet

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    fleet = new DeskFleet()
    await fleet.create()
  })
  afterEach(() => mock.restoreAll())
  after(() => fleet?.close())

  /** Requests a task that runs until `end` is called, and resolves once it has started or has been told to wait. */
  async function request() {
    const link = await linkLocally(fleet.data)
    const started = Promise.withResolvers<void>()
    const waiting = Promise.withResolvers<void>()
    const channel = openChannel(link.stream, { started: () => started.resolve(), waiting: () => waiting.resolve() })
    const result = channel.request('run', { words: ['cat'], isMerged: true }).finally(link.close) as Promise<RunResult>
    await Promise.race([started.promise, waiting.promise, result])
    const end = (): Promise<RunResult> => started.promise.then(() => channel.notify('end-input')).then(() => result)
    return { end }
  }

  it('Y40: tasks run next to an open console, and a release gets its turn among tasks that always overlap', async () => {
    let last = await request()
    const file = readFileSync(fleet.app.path('upstart-service.yaml'), 'utf8')
    await fleet.release({
      'upstart-service.yaml': file.replace('{ jobs:', '{ clock: { command: sleep 7000, label: clock=here }, jobs:'),
      'manage.py': 'import os, sys; print(os.environ["MODE"], *sys.argv[1:])'
    })
    await fleet.untilWaits('task')
    assert.equal((await (await request()).end()).version, 1)
    for (let round = 0, version = 1; version === 1; round++) {
      assert.ok(round < 20, 'the release is starved')
      const next = await request()
      version = (await last.end()).version
      last = next
    }
    await last.end()
    await fleet.untilServes()
  })

  it("Y40: the manual's nightly job works in the environment of cron, keeps its output, and reports a failure", async () => {
    const manual = readOwn('docs/tasks/workers.md')
    const [, command] = /^(?:[\d*]+ ){5}root (.*)$/m.exec(manual)!
    const [script] = /^#!\/bin\/sh\n[^`]*/m.exec(manual)!
    const posts: string[] = []
    await using chat = createServer(async (request, response) => {
      posts.push(JSON.parse(await text(request)).text)
      response.end()
    }).listen(0, '127.0.0.1')
    await once(chat, 'listening')
    const directory = join(fleet.directory, 'host')
    const onHost = (code: string): string =>
      code.replaceAll(/\/usr\/local\/bin\/|\/etc\/upstart-peer\//g, `${directory}/`)
    const host = new Repository(directory).write({
      'peer.yaml': `data: ${fleet.data}\nroot: root.json\n`,
      'notify-url': `http://127.0.0.1:${(chat.address() as AddressInfo).port}/hook\n`,
      'desk-nightly': onHost(script),
      // Like the real program, it becomes the command, whose output goes to the journal under a tag.
      'systemd-cat': `#!/bin/sh\ntag=$2; shift 2; exec "$@" >> ${directory}/$tag.journal 2>&1\n`
    })
    const launcher = readOwn('scripts/deploy/install').match(/^ *(printf|chmod) .*"\/usr\/local\/bin\/\$name"$/gm)!
    const release = 'mkdir -p current/bin; ln -s "$0" current/bin/node; ln -s "$1" current/bin/upstart'
    const install = [release, 'name=upstart place=$PWD', ...launcher.map(onHost), 'chmod +x desk-nightly systemd-cat']
    execFileSync('sh', ['-ec', install.join('\n'), ...UPSTART], { cwd: directory })
    const variables = [
      `PATH=${directory}:/usr/bin:/bin`,
      `HOME=${directory}`,
      `UPSTART_PEER_CONFIG=${host.path('peer.yaml')}`
    ]
    const runJob = async (): Promise<string> => {
      const line = `${onHost(command!)}; echo $?`
      return await fleet.start(['env', '-i', ...variables, '/bin/sh', '-c', line], {}, directory).finish()
    }
    const readJournal = (): string => readFileSync(host.path('desk-nightly.journal'), 'utf8')
    assert.deepEqual([await runJob(), readJournal(), posts], ['0\n', 'live clearsessions\n', []])

    await fleet.release({ 'manage.py': 'raise SystemExit("the table is locked")' })
    await fleet.untilServes()
    assert.equal(await runJob(), '1\n')
    assert.match(readJournal(), /the table is locked/)
    assert.match(posts.join('\n'), /^The nightly job has failed on \S+ See: journalctl -t desk-nightly$/)
  })

  it('Y39: a worker without a host is a problem, whose command starts it and restarts nothing', async () => {
    const listWorkers = async () => (await fleet.status()).peers[0]!.workers!['Desk']!.map(({ name }) => name).sort()
    const jobs = await fleet.findWorker()
    const give = (await fleet.untilProblem('unplaced-worker'))[0]!.replace('HOST', fleet.host)
    assert.match(await fleet.upstart(give), /no peer was restarted/)
    await fleet.untilStatus(
      'it runs',
      ({ peers }) => peers[0]!.workers!['Desk']!.filter(({ state }) => state === 'running').length === 2
    )
    assert.doesNotMatch(await fleet.upstart('status'), /runs nowhere/)
    await fleet.upstart('host set label+=clock=no')
    assert.deepEqual([await listWorkers(), await fleet.findWorker()], [['jobs'], jobs])
  })

  it('`logs` and `tasks` cover all hosts without --host', async () => {
    await fleet.upstart('fleet new shop --local 2')
    await fleet.untilStatus(
      'both hosts serve',
      ({ peers }) => peers.filter((one) => one.objects['Desk']?.serving).length === 2
    )
    const logs = await fleet.upstart('logs Desk --no-follow')
    for (const host of ['shop-1', 'shop-2']) assert.match(logs, new RegExp(`^\\S+ \\S+  ${host}  `, 'm'))
    const task = await request()
    const [, number] = /shop-1: task (\d+) runs cat .*\nshop-2: Desk has no running task/.exec(
      await fleet.upstart('tasks')
    )!
    await fleet.upstart('tasks --ignore-open', 2)
    const [advised] = /tasks Desk --end \d+ --host \S+/.exec(await fleet.upstart(`tasks --end ${number}`, 2))!
    assert.match(await fleet.upstart(advised), /has been ended/)
    assert.notEqual((await task.end()).endedBecause, undefined)
  })

  /** Lets the practice peers pass for hosts, until the result is disposed of. */
  async function pretendHosts() {
    const context = await FleetContext.read(fleet.app.path('upstart-fleet.yaml'))
    const listed = [...context.hosts]
    const hosts = new StandInHosts(join(fleet.directory, 'hosts'))
    await context.saveHosts(...listed.map((host) => ({ ...host, ssh: host.name })))
    const restore = async (): Promise<void> => {
      hosts.close()
      await context.saveHosts(...listed)
    }
    return { hosts, listed, [Symbol.asyncDispose]: restore }
  }

  it('C67: `host replace` stops nothing for a host that cannot run the services, or without a valid ticket', async () => {
    await using pretended = await pretendHosts()
    const peer = peerOfHost(pretended.listed[0]!)
    for (const name of [fleet.host, 'new']) pretended.hosts.add(name, peer)
    const withoutSleep = '#!/bin/sh\nshift 3; case "$HOST $*" in */new\\ */sleep) exit 1 ;; esac; exec "$@"\n'
    writeFileSync(join(fleet.directory, 'hosts/bin/runuser'), withoutSleep)
    const configuration = await new LocalPeer(fleet.data).readSettings()
    mock.method(RemoteHost.prototype, 'inspect', async function (this: RemoteHost) {
      const own = this.ssh.alias === 'new' ? {} : { peer, hasStore: true, isActive: true }
      return { hasSystemd: true, machine: 'x86_64', bootId: this.ssh.alias, configuration, ...own }
    })
    const ticket = { expires: Infinity, labels: {} }
    mock.method(HostSetup.prototype, 'findTicket', async () => ticket)
    mock.method(HostSetup.prototype, 'install', async () => false)
    const stops = (['maintain', 'disable'] as const).map((name) => mock.method(RemoteHost.prototype, name, assert.fail))
    const line = `host replace ${fleet.host} new --json`
    assert.match(await fleet.upstart(line, 1), /HostNotPrepared.*the program sleep is not installed/s)
    assert.match(await fleet.upstart(`${line} --set label=zone=b`, 1), /NotAdmitted.*zone=b/s)
    ticket.expires = 0
    assert.match(await fleet.upstart(line, 1), /NotAdmitted.*nothing was stopped/s)
    assert.deepEqual(
      stops.map((one) => one.mock.callCount()),
      [0, 0]
    )
  })

  it('Y39: `exclude` and `host remove` say beforehand that a worker loses its last host', async () => {
    const warning = 'warning: without shop-2 \\S+, the worker clock of Desk runs nowhere; .*label\\+=clock=here'
    await fleet.upstart('host set shop-2 label+=clock=here')
    assert.match(await fleet.upstart('exclude shop-2 --group shop --out exclusion.json'), new RegExp(warning))
    await using _ = await pretendHosts()
    mock.method(RemoteHost.prototype, 'disable', async () => undefined)
    assert.match(await fleet.upstart('host remove shop-2 --force'), new RegExp(`${warning}.*leaving the fleet`, 's'))
    await fleet.untilProblem('unplaced-worker')
  })
})
