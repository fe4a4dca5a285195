/** Builds the directives of `migrate-again` and `stop-migration` (SPEC L44). */

import { advise, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { MAX_OVERRIDDEN_RUNS } from '../../../src/statements/statement.ts'
import {
  describeStop,
  END_STATEMENT,
  findReachableHost,
  isUnknown,
  listAwaitedRuns,
  listOpenRuns,
  listRunning
} from '../../peer/status/applications/migration-runs.ts'
import { chooseRunHost } from '../../peer/status/applications/run-hosts.ts'
import type { RunStatus } from '../../peer/status/applications/run-status.ts'
import { nameIn } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { listHosted } from '../../peer/status/rollout/installations.ts'
import { findEnd } from '../../peer/status/rollout/version-obstacles.ts'
import { findPeer } from '../named-peer.ts'
import { type CommandEffect, settledAnswer } from '../rollout/command-effect.ts'
import { type AskStatus, type Content, findEntryHash, type Making, type Settled } from '../rollout/statement.ts'

const settle = (what: 'migrate-again' | 'stop-migration', effect: CommandEffect): Settled => ({
  settled: settledAnswer({ what, role: 'operator' } as Content, effect)!
})

/**
 * A success is final, because hosts have started the release on the strength of it. A task has the secrets and the sandbox of a run,
 * but the code that its host has installed. `deploy` refuses a commit whose files are unchanged.
 */
function adviseRestoredDatabase(status: Status, { object, version }: RunStatus): Remedy {
  const when = 'if you have restored the database since'
  const hosts = listHosted(status, object).filter((one) => findReachableHost(status, one) !== undefined)
  const isInstalled = hosts.length > 0 && hosts.every(({ objects }) => (objects[object]?.version ?? 0) >= version)
  if (isInstalled)
    return [
      option('repair', when, step('run the command of "migrateOnce" as a task', upstart`run ${object} -- COMMAND`))
    ]
  return [option('replace', when, step('commit a change to any file of the service, and release it', upstart`deploy`))]
}

/** Returns why a further run would have no effect, or undefined if it is needed. */
function findNeedless(status: Status, upgrade: LoggedUpgrade, run: RunStatus): CommandEffect | undefined {
  const { version, hash } = upgrade
  if (run.state === 'succeeded')
    return {
      already: `"migrateOnce" of version ${version} has already succeeded`,
      remedy: adviseRestoredDatabase(status, run)
    }
  const end = findEnd(status, hash)
  if (end !== undefined) return { none: end.text, remedy: end.remedy }
  const awaited = listAwaitedRuns(status).filter((one) => one.run.object === run.object)
  if (awaited.some((one) => one.upgrade === upgrade)) return undefined
  const later = awaited.at(-1)?.upgrade.version
  const remedy =
    later === undefined ? [] : advise('retry', 'run that of the later version', upstart`migrate-again ${later}`)
  return { none: `the hosts skip version ${version}`, ...(remedy.length > 0 && { remedy }) }
}

export async function orderRun(
  name: string,
  named: string | undefined,
  ask: AskStatus,
  making: Making
): Promise<Content | Settled> {
  const status = await ask()
  const target = await findEntryHash(name, ask)
  const upgrade = status.log.find(({ hash }) => hash === target)
  const run = upgrade?.migrateOnce
  if (upgrade === undefined || run === undefined)
    return settle('migrate-again', { none: `version ${upgrade?.version ?? name} has no "migrateOnce"` })
  const needless = findNeedless(status, upgrade, run)
  if (needless !== undefined) return settle('migrate-again', needless)
  const { object, version } = run
  const open = listOpenRuns(status, object)
  const unknown = open.filter((one) => isUnknown(status, one))
  const running = listRunning(status).find((one) => one.object === object && !unknown.includes(one))
  if (running !== undefined)
    return settle('migrate-again', {
      none: `"migrateOnce" of version ${running.version} is still running on ${nameIn(status, running.peer)}`,
      remedy: advise('force', 'if it hangs, end it first', upstart`stop-migration ${running.version}`)
    })
  const wanted = named === undefined ? undefined : await findPeer(named, ask)
  const host = chooseRunHost({ log: [upgrade] }, object, listHosted(status, object), wanted)
  const isOnItsWay = run.state === 'pending' && unknown.length === 0 && run.awaitsHandOver === undefined
  if (isOnItsWay && host.peer === run.peer)
    return settle('migrate-again', { already: `"migrateOnce" of version ${version} is already waiting to begin` })
  const overridden = unknown.slice(0, MAX_OVERRIDDEN_RUNS)
  for (const one of overridden)
    making.note(
      `the run of version ${one.version} on ${nameIn(status, one.peer)} now counts as over, although its outcome is unknown`
    )
  making.follows(`${nameIn(status, host.peer)} runs it for version ${version}`)
  return { what: 'migrate-again', role: 'operator', target, ...host, overrides: overridden.map(({ id }) => id) }
}

export async function orderStop(name: string, ask: AskStatus, making: Making): Promise<Content | Settled> {
  const status = await ask()
  // The upgrade log in the status ends before a fork, but a run of either branch may be in progress.
  const version = status.log.find(({ hash }) => name.length >= 8 && hash.startsWith(name))?.version ?? Number(name)
  const run = listRunning(status).find((one) => one.version === version)
  if (run === undefined) return settle('stop-migration', { none: `no "migrateOnce" of version ${name} is running` })
  const host = nameIn(status, run.peer)
  if (findReachableHost(status, run) === undefined)
    making.note(`${host} cannot be reached, and obeys only when it is back`)
  making.follows(`${host} ends the command, which ${describeStop(status, run.object, version)}`)
  making.note(`the database may go on with the command's last statement, and keep its locks; ${END_STATEMENT}`)
  return { what: 'stop-migration', role: 'operator', run: run.id }
}
