/**
 * `scripts/hosts --on timers`: the timers of `host patch --every` patch a Redis cluster while the operator cannot reach it, under a
 * client that records acknowledged writes. A broken update then reaches one host, and an attended `host patch` repairs it. The last
 * update makes the timers reboot the hosts. During the good updates, the status is read every second, and must show no problem.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { text as readText } from 'node:stream/consumers'
import type { PatchRecord } from '../../../node/platform/hosts/patching/patch-files.ts'
import { unlessMissing } from '../../../src/error-codes.ts'
import type { Machine } from './machine.ts'
import { INDEX, OLDER, publish, REPOSITORY, SECURITY, UPDATES } from './patch-image.ts'
import { OPERATOR, type Order } from './site.ts'
import { lacks, prints, SshHosts } from './ssh-hosts.ts'
import { StatusPoll } from './status-poll.ts'
import { ClusterWatch, REDIS } from './unit-clients.ts'
import { startRedis, waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

/** The first host runs the primary. */
const HOSTS = ['db-1', 'db-2', 'db-3']
const NOTIFY_PORT = 9000
const NOTIFY_FILE = '/etc/notify-url'
const STATE = '/var/lib/upstart-patch'
/** The time that the command gets to install the timers before their window opens. */
const LEAD_MS = 60_000
const LIBRARY = '/usr/lib/libstart.so.1'

/** Redis loads this library, and its unit does not start while the library is broken. */
const publishLibrary = (version: number, isBroken = false): string[] =>
  publish(
    SECURITY,
    'libstart',
    version,
    isBroken ? `echo broken >package${LIBRARY}` : `cp /usr/lib/*/libz.so.1 package${LIBRARY}`
  )

const REBOOT_REQUEST = '/run/reboot-required'
const WITH_REBOOT = `cp /usr/lib/*/libz.so.1 package${LIBRARY}; printf '#!/bin/sh\\ntouch ${REBOOT_REQUEST}\\n' >package/DEBIAN/postinst; chmod 755 package/DEBIAN/postinst`

const DROP_IN = `[Service]\\nEnvironment=LD_PRELOAD=${LIBRARY}\\nExecStartPre=+/bin/grep -qa ELF ${LIBRARY}\\n`

export class TimerRun {
  readonly #directory: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks
  /** The notifications since the timers were last installed. */
  #notifications: string[] = []
  #acknowledged = 0

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#receiveNotifications()
    await this.#setUp()
    const watch = new ClusterWatch(REDIS, HOSTS)
    await this.#patchUnattended(watch)
    this.#expectNoLoss('the good update', await watch.countWrites())
    await this.#offerBrokenUpdate(watch)
    this.#expectNoLoss('the broken update', await watch.countWrites())
    await this.#repair(watch)
    await this.#expectCalm()
    this.#expectNoLoss('the repair', await watch.countWrites())
    await this.#rebootUnattended(watch)
    this.#expectNoLoss('the reboots', await watch.finish())
    return this.#checks.conclude(this.#order)
  }

  #expectNoLoss(phase: string, { acknowledged, lost }: { acknowledged: number; lost: number }): void {
    const added = acknowledged - this.#acknowledged
    this.#acknowledged = acknowledged
    this.#checks.note(
      added > 0 && lost === 0,
      `Redis has acknowledged ${added} writes during ${phase}, and has lost ${lost} of all ${acknowledged} so far`
    )
  }

  async logs(): Promise<string> {
    const read = `journalctl --no-pager --lines 25 --unit upstart-autopatch; tail ${STATE}/* || true`
    const timers = await Promise.all(this.#hosts.machines.map((one) => one.run(read).catch(String)))
    return `${await this.#hosts.logs()}${timers.join('\n')}\n`
  }

  async #receiveNotifications(): Promise<void> {
    const server = createServer(async (request, response) => {
      this.#notifications.push((JSON.parse(await readText(request)) as { text: string }).text)
      response.end()
    })
    await once(server.listen(NOTIFY_PORT, OPERATOR), 'listening')
  }

  async #setUp(): Promise<void> {
    await this.#hosts.boot()
    const sources = [REPOSITORY, SECURITY, UPDATES].map((path) => `deb [trusted=yes] copy:${path} ./\\n`).join('')
    await this.#onAll(
      // The peer keeps the installed packages for a rollback.
      `(cd ${REPOSITORY}; rm -f *.deb; cp ${OLDER}/redis* .; ${INDEX})`,
      ...publishLibrary(1),
      ...publish(UPDATES, 'ordinary', 1),
      `dpkg --install ${SECURITY}/*.deb ${UPDATES}/*.deb`,
      ...publishLibrary(2),
      ...publish(UPDATES, 'ordinary', 2),
      `printf '${sources}' >/etc/apt/sources.list; apt-get update`,
      `mkdir -p /etc/systemd/system/redis-server.service.d; printf '${DROP_IN}' >/etc/systemd/system/redis-server.service.d/library.conf`,
      'systemctl daemon-reload',
      'useradd --system --home-dir /var/lib/upstart-peer --shell /usr/sbin/nologin upstart-peer',
      `echo http://${OPERATOR}:${NOTIFY_PORT}/ | install -o upstart-peer -m 0600 /dev/stdin ${NOTIFY_FILE}`
    )
    await startRedis(this.#hosts.machines)
    const destinations = HOSTS.map((host) => `root@${host}`).join(' ')
    const settings = `--archive ${this.#directory}/fleet/upstart-peer.tar.gz --set notify=${NOTIFY_FILE}`
    await this.#hosts.type('Put Redis under the fleet', [
      'upstart fleet new shop',
      `upstart host add ${destinations} --group db --manage redis-server.service ${settings}`,
      'upstart init db --manage redis-server.service',
      'upstart deploy db'
    ])
  }

  /** Installs timers whose window opens at the next full minute, and then runs `watch` while ssh is stopped on all hosts. */
  async #leaveToTimers(title: string, watch: (openedAt: number) => Promise<void>): Promise<void> {
    const opening = new Date(Math.ceil((Date.now() + LEAD_MS) / 60_000) * 60_000)
    const every = `${opening.toUTCString().slice(0, 3)} ${opening.toISOString().slice(11, 16)}`
    await this.#hosts.type(title, [`upstart host patch --security --every '${every}' --within 20m`])
    await this.#onAll('systemctl stop ssh')
    if (Date.now() >= opening.getTime()) throw new Error('the window opened before the operator was gone')
    this.#notifications = []
    await watch(opening.getTime())
    await this.#onAll('systemctl start ssh')
  }

  /** Polls the status from before the timers are installed until the last turn is over. */
  async #expectNoProblem(update: string, patch: () => Promise<void>): Promise<void> {
    const poll = await StatusPoll.start((args) => this.#hosts.startUpstart(args))
    await patch().catch((error: unknown) => {
      poll.stop()
      throw error
    })
    const { statuses, unanswered, patching, earlier, problems } = await poll.finish()
    const polls = `${statuses} statuses (${unanswered} polls had no response) showed the patches of ${patching} hosts`
    const before = earlier.length === 0 ? '' : `; before it, they already showed ${earlier.join('; ')}`
    this.#checks.note(
      patching > 0 && problems.length === 0,
      `during ${update}, ${polls}, and ${problems.join('; ') || 'no problem'}${before}`
    )
  }

  async #patchUnattended(watch: ClusterWatch): Promise<void> {
    const update = 'the good update'
    await this.#expectNoProblem(update, async () => {
      await this.#leaveToTimers('Leave the security updates to the timers', async (openedAt) => {
        for (const machine of this.#hosts.machines) await this.#awaitRun(machine, openedAt, /"state":"(done|skipped)"/)
      })
      await this.#expectPatched(update, watch, 'libstart 2 ordinary 1')
    })
  }

  async #rebootUnattended(watch: ClusterWatch): Promise<void> {
    await this.#onAll(...publish(SECURITY, 'libstart', 5, WITH_REBOOT))
    const update = 'the update with a reboot'
    await this.#expectNoProblem(update, async () => {
      await this.#leaveToTimers('Leave an update that needs a reboot to the timers', async () => {
        for (const machine of this.#hosts.machines) await this.#awaitReboot(machine)
      })
      await this.#expectPatched(update, watch, 'libstart 5 ordinary 2')
    })
    const runs = await this.#onAll(`cat ${STATE}/run.json`)
    const failed = runs.filter((one) => one.includes('"state":"skipped"'))
    this.#checks.note(failed.length === 0, `${failed.length} timers have taken their reboot for a failure`)
  }

  async #awaitReboot(machine: Machine): Promise<void> {
    const isRebooting = (): boolean =>
      readFileSync(`${machine.disk}${STATE}/record.json`, 'utf8').includes('"stage":"rebooting"')
    await waitFor(`the reboot of ${machine.name}`, isRebooting)
    // Every command fails while the host is down.
    const look = `test ! -e ${REBOOT_REQUEST} && systemctl is-active upstart-peer`
    await waitFor(`the return of ${machine.name}`, async () => (await machine.run(look).catch(String)) === 'active')
  }

  async #expectPatched(update: string, watch: ClusterWatch, versions: string): Promise<void> {
    await this.#hosts.type('See the result', [
      `ssh root@${HOSTS[0]} upstart maintain --wait; sleep 3`,
      prints('upstart status', 'patch timers: every'),
      ...['not yet', 'failed', 'BAD'].map((text) => lacks('upstart status', text)),
      lacks('upstart history', 'killed or stopped')
    ])
    await this.#expectVersions(`after ${update}`, Array(3).fill(versions))
    const { stopped, mostDown } = watch.takeReport()
    this.#checks.note(
      stopped.length === HOSTS.length && stopped.at(-1) === HOSTS[0] && mostDown === 1,
      `for ${update}, the timers stopped Redis on ${stopped.join(', ')}, with at most ${mostDown} down at a time`
    )
    const alarms = this.#notifications.filter((text) => /problem|warning/.test(text))
    this.#checks.note(alarms.length === 0, `${update} caused ${alarms.join(' and ') || 'no alarm'}`)
  }

  async #offerBrokenUpdate(watch: ClusterWatch): Promise<void> {
    await this.#onAll(...publishLibrary(3, true))
    const isFailure = (text: string): boolean => text.includes('a patch of the host has failed')
    await this.#leaveToTimers('Leave a broken update to the timers', async (openedAt) => {
      await waitFor('the notification', () => this.#notifications.some(isFailure))
      // Each timer has either failed, or has seen the failure of another host.
      for (const machine of this.#hosts.machines) await this.#awaitRun(machine, openedAt, /has failed/)
    })
    this.#checks.note(true, `this notification arrived: ${this.#notifications.find(isFailure)}`)
    const blame = this.#notifications.filter((text) => text.includes('upstart undo'))
    this.#checks.note(blame.length === 0, `${blame.length} notifications advised a rollback of Redis`)
    await this.#hosts.type('See the failure', [
      ...['libstart=2', '--security'].map((text) => prints('upstart status', text)),
      lacks('upstart status', 'undo')
    ])
    const { stopped } = watch.takeReport()
    const expected = HOSTS.map((host) => `libstart ${host === stopped[0] ? 3 : 2} ordinary 1`)
    this.#checks.note(
      stopped.length === 1 && stopped[0] !== HOSTS[0],
      `the broken update stopped Redis on ${stopped.join(', ')}`
    )
    await this.#expectVersions('after the broken update', expected)
  }

  async #expectCalm(): Promise<void> {
    const left = (await this.#onAll('systemctl list-timers --all --no-legend "upstart-autopatch*"')).join('')
    this.#checks.note(left === '', `after --every never, systemd lists ${left || 'no timer'}`)
    await this.#hosts.type('See that the fleet is calm', [
      'sleep 3',
      prints('upstart status', 'last patched'),
      ...['patch timer', 'BAD'].map((text) => lacks('upstart status', text))
    ])
  }

  /** The timers are removed first, because those that are waiting would otherwise go on after the repair. */
  async #repair(watch: ClusterWatch): Promise<void> {
    await this.#hosts.type('Remove the timers', ['upstart host patch --every never'])
    await this.#onAll(...publishLibrary(4))
    await this.#hosts.type('Install the corrected update, and the others', [
      prints('upstart host patch 2>&1', 'db-1: postponed, because it has the leader of')
    ])
    await this.#expectVersions('after host patch', Array(3).fill('libstart 4 ordinary 2'))
    const { stopped, mostDown } = watch.takeReport()
    this.#checks.note(
      stopped.length === HOSTS.length && stopped.at(-1) === HOSTS[0] && mostDown === 1,
      `host patch brought Redis up on ${stopped.join(', ')}, with at most ${mostDown} down at a time`
    )
    const records = (await this.#onAll(`cat ${STATE}/record.json`)).map((one) => JSON.parse(one) as PatchRecord)
    const restarted = records.filter((one) => one.restarted.includes('redis-server.service'))
    this.#checks.note(restarted.length === HOSTS.length, `${restarted.length} hosts have recorded the restart of Redis`)
  }

  /** The file is read from outside, because a command in the container for each look would slow the hosts down. */
  async #awaitRun({ name, disk }: Machine, openedAt: number, expected: RegExp): Promise<void> {
    await waitFor(`the run of the timer of ${name}`, () => {
      const run = unlessMissing(() => readFileSync(`${disk}${STATE}/run.json`, 'utf8'), '')
      return run.includes(`"window":${openedAt / 1000},`) && expected.test(run)
    })
  }

  async #expectVersions(when: string, expected: readonly string[]): Promise<void> {
    const found = await this.#onAll('dpkg-query --show libstart ordinary | xargs')
    this.#checks.note(found.join() === expected.join(), `${when}, the hosts have ${found.join('; ')}`)
  }

  #onAll(...commands: readonly string[]): Promise<string[]> {
    return Promise.all(this.#hosts.machines.map((machine) => machine.run(...commands)))
  }
}
