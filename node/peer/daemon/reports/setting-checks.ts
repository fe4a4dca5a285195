/** Checks of individual settings, such as classes, listeners, paths and the ticket (SPEC J9). Each returns the current problems. */

import { accessSync, constants, existsSync } from 'node:fs'
import { isAbsolute } from 'node:path'
import { memoize } from '../../../../src/caches.ts'
import { nearest } from '../../../../src/did-you-mean.ts'
import { attempt, PlacedRefusal, Refusal } from '../../../../src/errors.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { isRemoved } from '../../../../src/overlay/routing/view-directory.ts'
import { advise, ITS_HOST, option, type Remedy, step, upstart, withFix } from '../../../../src/remedy.ts'
import { parseTicket } from '../../../../src/trust/signed-metadata.ts'
import { checkTicket, isLater, type Ticket } from '../../../../src/trust/ticket.ts'
import { isInWritable } from '../../../../src/upgrade/application/volumes.ts'
import { isManagedSecrets } from '../../../../src/upgrade/managed-secrets.ts'
import { missingPermissions, OUTSIDE_NETWORK } from '../../../../src/upgrade/permissions.ts'
import type { Schema } from '../../../../src/upgrade/version-schema.ts'
import { findProgram } from '../../../base/os/processes.ts'
import { locateSecrets } from '../../../library/program/host-variables.ts'
import { pin, pinnedOf, selectsListener } from '../../config/http-address.ts'
import type { Problem } from '../../config/setting-problems.ts'
import { describeSandboxFault, type Sandbox, type SandboxSetting } from '../../processes/sandbox.ts'
import { signRoster } from '../../status/remedies/peer-remedies.ts'
import { adviseAllowing } from '../../status/remedies/permission-remedies.ts'
import { addressOf } from './listener-use.ts'

/** Returns the names of all classes in this fleet, including former names. */
const classesOf = memoize(({ lineages }: Schema): string[] => [
  ...new Set([...lineages.values()].flat().map((one) => one.className))
])

function unknownClass(core: PeerQueries, name: string): Pick<Problem, 'cause' | 'fix'> {
  const { schema } = core.log
  const known = classesOf(schema).filter((one) => !core.removed.has(schema.lineageOf(one) ?? one))
  const addition = 'inject the upgrade that adds the service'
  const meant = nearest(name, known)
  const correction = meant === null ? `one of ${known.slice(0, 8).join(', ')}` : meant
  return {
    cause: `no upgrade of this fleet has a service ${name}`,
    fix: known.length === 0 ? addition : `change it to ${correction}, or ${addition}`
  }
}

/** Reports configured classes that the fleet does not have. Nothing is reported before the first upgrade, when no classes exist. */
export function classProblems(core: PeerQueries, source: string, classes: readonly string[]): Problem[] {
  if (core.log.size === 0) return []
  const known = new Set(classesOf(core.log.schema))
  return classes
    .filter((name) => !known.has(name))
    .map((name) => ({ source, value: name, grade: 'bad', ...unknownClass(core, name) }))
}

/** Reports a missing sandbox. With `auto`, only an installed bubblewrap makes the operator expect one. */
export function sandboxProblems(source: string, setting: SandboxSetting, sandbox: Sandbox): Problem[] {
  if (sandbox.bwrap !== null) return []
  const repair = `${sandbox.fix}, and restart the peer`
  const refusal = describeSandboxFault(setting, sandbox)
  if (refusal !== undefined) {
    const fix = `${repair}. To run code with all permissions of the peer instead, set --sandbox auto`
    const fault = { kind: 'setting', fields: { awaitsSandbox: true } }
    return [{ source, value: '', grade: 'poor', cause: refusal, fix, fault }]
  }
  const cause = `upgrade code is not confined, since ${sandbox.reason}`
  return sandbox.isInstalled ? [{ source, value: 'auto', grade: 'poor', cause, fix: repair }] : []
}

/** @param listeners the values of `--gateway` or `--proxy` */
export function listenerProblems(core: PeerQueries, source: string, listeners: readonly string[]): Problem[] {
  if (core.log.size === 0) return []
  return listeners.flatMap((value) => {
    const { class: name, version } = pin(pinnedOf(value)!, (one) => core.log.schema.firstVersionOf(one))
    const about = listenerProblem(core, name, version)
    return about === undefined ? [] : [{ source, value, grade: 'bad', ...about }]
  })
}

/** A mistyped value of `--overwrite-forwarded-for` would let clients claim any address. */
export function overwriteProblems(source: string, values: readonly string[], proxies: readonly string[]): Problem[] {
  const isUnused = (value: string): boolean => !proxies.some((one) => selectsListener(value, pinnedOf(one)!))
  const cause = 'no --proxy has this service or address, so no header is overwritten'
  const fix = 'write the service or the address as it is in --proxy'
  return values.filter(isUnused).map((value) => ({ source, value, grade: 'bad', cause, fix }))
}

function listenerProblem(
  core: PeerQueries,
  name: string,
  version: number
): Pick<Problem, 'cause' | 'fix' | 'fault'> | undefined {
  if (isRemoved(core, name, version)) return undefined
  const { listeners = [] } = core.annexOf(core.id)
  const inUse = listeners.some((one) => one.class === name && one.version === version && one.inUse)
  const found = core.resolve(name, version)
  if (found !== undefined) {
    if (!core.statements.mayHave('retire')) return undefined
    const { object } = found
    const versions = core.log.schemaOf(found.entry.hash).versions(object)
    const isRetired = versions.some(
      (one) => one.version >= version && core.statements.retired(one.entry.hash) !== undefined
    )
    if (!isRetired) return undefined
    const newest = versions.at(-1)!
    const fix = `switch its clients to version ${newest.version} of ${newest.className}, and change the listener to ${newest.className}@${newest.version}`
    const fault = { kind: 'retired', fields: { object, class: newest.className, newest: newest.version, inUse } }
    return {
      cause: `version ${version} of ${name} is retired: peers that run a newer version refuse its calls`,
      fix,
      fault
    }
  }
  const lineage = core.log.schema.lineageOf(name)
  if (lineage === undefined) return { ...unknownClass(core, name), fault: { kind: 'listener', fields: { inUse } } }
  // A listener may be opened ahead of its version. That is a problem only for clients that are already being refused.
  if (version > core.log.head.version && !inUse) return undefined
  const known = core.log.schema.versions(lineage).map((one) => `${one.className}@${one.version}`)
  return {
    cause: `${name} has no version ${version} in this fleet`,
    fix: `change it to one of ${known.slice(-8).join(', ')}, or inject the upgrade that adds that version`,
    fault: { kind: 'listener', fields: { object: lineage, newest: known.at(-1)!, inUse } }
  }
}

/**
 * Reports a group without a roster, or a peer that is missing from the roster. Such a peer gets no permits, so its upgrades
 * wait forever.
 */
export function groupProblems(core: PeerQueries, source: string, group: string | null): Problem[] {
  const { statements } = core
  if (group === null || core.leaving !== undefined) return []
  const fault = { kind: 'setting', fields: { group } }
  const number = statements.newestRoster(group)
  if (number > 0) {
    if (statements.roster(group, number)?.members.includes(core.id) !== false) return []
    const cause = `roster ${number} of the group does not list this peer, so the peer cannot get a permit to upgrade`
    return [
      { source, value: group, grade: 'poor', cause, ...withFix([signRoster(group, null, 'sign a new roster')]), fault }
    ]
  }
  const known = new Set([...statements.all()].flatMap(({ body }) => (body.what === 'roster' ? [body.group] : [])))
  if (known.size === 0) return []
  const meant = nearest(group, [...known])
  const remedy = [
    ...(meant === null ? [] : advise('repair', `change it to ${meant}`, null, ITS_HOST)),
    signRoster(group, meant === null ? null : 'if the group is right', 'sign its roster')
  ]
  const cause = `the group has no roster, so its members cannot get permits to upgrade (groups with a roster: ${[...known].slice(0, 8).join(', ')})`
  return [{ source, value: group, grade: 'bad', cause, ...withFix(remedy), fault }]
}

/** Converts a failure to listen into a problem. */
export function portProblem(source: string, value: string, refusal: Refusal): Problem {
  const cause = refusal instanceof PlacedRefusal ? refusal.detail : refusal.problem
  return { source, value, grade: 'bad', cause, fix: refusal.fix ?? 'use another port' }
}

/** Like `portProblem`, but for a `--gateway` or `--proxy` listener. It also reports a fault, because clients cannot connect. */
export function closedListenerProblem(core: PeerQueries, source: string, value: string, refusal: Refusal): Problem {
  const { class: name } = pinnedOf(value)!
  const object = core.log.schema.lineageOf(name) ?? name
  const fault = {
    kind: 'port',
    fields: { object, address: addressOf(value), isTaken: refusal.code === 'AddressInUse' }
  }
  return { ...portProblem(source, value, refusal), fault }
}

/**
 * Reports permissions and files that are missing on this host, both for running versions and for versions that were rolled back
 * (SPEC H11). A peer checks permissions before it upgrades, but it may later be restarted with fewer permissions, and files may
 * disappear.
 * @param isConfined whether the peer enforces `allowed`
 */
export function needProblems(
  core: PeerQueries,
  source: string,
  allowed: readonly string[],
  isConfined: boolean
): Problem[] {
  return [...core.objects].flatMap(([object, { state }]) => {
    const current = state.current?.version ?? 0
    const failed = state.failures.filter(
      ({ version, entry }) => version > current && core.statements.abort(entry) === undefined
    )
    return [...failed.map(({ version }) => version), current].flatMap((version): Problem[] => {
      const { className, upgrade: { needs = {} } = {} } = core.log.schema.at(object, version) ?? {}
      const refused = isConfined ? missingPermissions(needs, allowed) : []
      const absent = (needs.files ?? [])
        .filter((path) => !isInWritable(path, allowed))
        .filter((path) => !refused.includes(path) && pathObstacle(path) !== undefined)
      return [
        ...refused.map(
          (need): Problem => ({
            source,
            value: need,
            grade: 'bad',
            cause: `${className} ${version} needs it, but this peer does not allow it`,
            ...adviseOnNeed(core, need, adviseAllowing([nameOf(core)], [need])),
            fault: { kind: 'permission', fields: { object, need } }
          })
        ),
        ...absent.map(
          (path): Problem => ({
            source,
            value: path,
            // A class may be able to work without the file. If the class does fail on this host, `status` raises the severity.
            grade: allowed.includes(path) ? 'bad' : 'poor',
            cause: `${className} ${version} needs it, but ${pathObstacle(path)?.cause ?? 'it was missing'}`,
            ...adviseOnNeed(
              core,
              path,
              advise(
                'repair',
                `create ${path}, make it readable by the account that the peer runs as, and restart the peer`
              )
            ),
            fault: { kind: 'file', fields: { object, path } }
          })
        )
      ]
    })
  })
}

const nameOf = (core: PeerQueries): string => core.annexOf(core.id).name ?? 'HOST'

function adviseOnNeed(core: PeerQueries, need: string, usual: Remedy): Pick<Problem, 'fix' | 'remedy'> {
  if (!isManagedSecrets(need)) return withFix(usual)
  const send = step('send the secrets', upstart`secrets FILE --host ${nameOf(core)}`)
  const otherwise = usual.map((one) => ({ ...one, when: one.when ?? 'otherwise' }))
  return withFix([option('repair', 'if a service file names it', send), ...otherwise])
}

/** @param allowed the values of `--allow` */
export function pathProblems(source: string, allowed: readonly string[]): Problem[] {
  return allowed.flatMap((value): Problem[] => {
    if (isInWritable(value, allowed)) return []
    const problem = value === OUTSIDE_NETWORK ? networkObstacle() : isAbsolute(value) ? pathObstacle(value) : undefined
    return problem === undefined ? [] : [{ source, value, grade: 'bad', ...problem }]
  })
}

function pathObstacle(path: string): Pick<Problem, 'cause' | 'fix'> | undefined {
  if (!existsSync(locateSecrets(path)))
    return {
      cause: 'there is no such file or directory',
      fix: 'create the file or directory, or correct the path. Objects will have access after they next start'
    }
  try {
    accessSync(locateSecrets(path), constants.R_OK)
    return undefined
  } catch {
    return {
      cause: 'the account that the peer runs as cannot read it',
      fix: `grant read access to ${path} with chown or chmod`
    }
  }
}

const networkObstacle = (): Pick<Problem, 'cause' | 'fix'> | undefined =>
  findProgram('slirp4netns') !== null
    ? undefined
    : {
        cause: 'code that needs the network cannot start, since slirp4netns is not on the PATH',
        fix: 'install slirp4netns'
      }

/**
 * @param now the current time in milliseconds
 * @param content the contents of the ticket file, or the error from reading it
 * @param refusing a peer that does not admit this peer, although the ticket looks valid locally
 */
export function ticketProblem(
  core: PeerQueries,
  now: number,
  content: string | Refusal,
  refusing: string | undefined
): Omit<Problem, 'source' | 'value'> | undefined {
  const { own } = core.admission
  if (own === undefined) return undefined
  const admit = (when: string | null) =>
    option(
      'repair',
      when,
      step('create a new ticket', upstart`admit ${core.id}`),
      step('save it as the ticket file. The peer reloads the file when it changes', null, ITS_HOST)
    )
  const bad = (cause: string) => ({ grade: 'bad' as const, cause, ...withFix([admit(null)]) })
  if (now >= own.expires)
    return {
      ...bad(
        `it expired at ${new Date(own.expires).toISOString()}, and the clock of this host shows ${new Date(now).toISOString().slice(0, 10)}`
      ),
      ...withFix([
        option('repair', 'if that date is wrong', step('correct the clock', null, ITS_HOST)),
        option('repair', 'otherwise', step('renew the tickets', upstart`renew`)),
        admit('to do that by hand')
      ])
    }
  if (own.number <= core.statements.revokedUpTo(core.id)) return bad('it was revoked')
  if (!core.admission.isGood(own)) return bad('the newest root does not list the key that signed it')
  if (refusing !== undefined)
    return bad(`${refusing} responds but does not admit this peer, so the ticket may have been revoked`)
  if (typeof content === 'string' && (content === own.text || isSuperseded(content, own))) return undefined
  const refusal = content instanceof Refusal ? content : validateTicket(core, content)
  if (refusal === undefined) return undefined
  return { grade: 'poor', cause: `${refusal.problem}; the previous ticket remains in use`, ...withFix([admit(null)]) }
}

/**
 * Whether the file holds an earlier ticket of this peer. `upstart renew` leaves the file unchanged, so its ticket may have been
 * signed by an admission key that has been replaced since. For that reason, the signature is not verified here.
 */
function isSuperseded(text: string, own: Ticket): boolean {
  const parsed = attempt(() => parseTicket(Buffer.from(text)))
  if (parsed instanceof Refusal) return false
  return parsed.content.peer === own.peer && isLater(own, { ...parsed.content, expires: parsed.expires })
}

/** Returns the reason why a new ticket cannot be used, or undefined if it is valid. */
function validateTicket(core: PeerQueries, text: string): Refusal | undefined {
  const labels = core.view.get(core.id)?.labels ?? {}
  const objects = Object.keys(core.versionVector)
  const result = attempt(() => checkTicket(core.roots.trust.openTicket(text), { peer: core.id, labels, objects }))
  return result instanceof Refusal ? result : undefined
}
