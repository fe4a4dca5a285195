/** Inspects a unit, decides which accounts are unprivileged, and writes the unit's drop-in (SPEC X32). */

import {
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync
} from 'node:fs'
import { dirname, join } from 'node:path'
import { Correctable } from './correctable.ts'
import { DIRECTORIES, directoryOf, sync } from './directories.ts'
import { type Grant, MissingGrant } from './grants.ts'
import type { Installation } from './requests.ts'
import { type Account, output, query, type System } from './system.ts'

/** The properties that the peer may read. Others, such as `Environment`, can hold secrets. */
export const STATE = [
  'LoadState',
  'ActiveState',
  'SubState',
  'Result',
  'Job',
  'MainPID',
  'ControlGroup',
  'TasksCurrent',
  'InvocationID',
  'NRestarts',
  'ExecMainCode',
  'ExecMainStatus'
] as const

/** The settings through which a step that runs with privileges could reach a file. */
const STEPS = [
  ...['ExecCondition', 'ExecStartPre', 'ExecStartPost', 'ExecReload', 'ExecStop', 'ExecStopPost'],
  ...['WorkingDirectory', 'RootDirectory', 'Environment', 'EnvironmentFiles']
]
/** These capabilities do not lead to the powers of root. */
const HARMLESS: ReadonlySet<string> = new Set(['cap_net_bind_service', 'cap_ipc_lock', 'cap_sys_nice'])

/** The members of these groups can become root. The group of the peer's account leads to the peer's key and to this agent. */
export const PRIVILEGED_GROUPS: ReadonlySet<string> = new Set([
  'admin',
  'disk',
  'docker',
  'incus-admin',
  'libvirt',
  'lxd',
  'sudo',
  'upstart-peer',
  'wheel'
])
/** systemd allocates the accounts of `DynamicUser` from this range. */
export const isDynamicId = (uid: number): boolean => uid >= 61_184 && uid <= 65_519

export async function show(system: System, unit: string, names: readonly string[]): Promise<Record<string, string>> {
  const text = await output(system, ['systemctl', 'show', `--property=${names.join()}`, '--', unit])
  const values = Object.fromEntries(names.map((name) => [name, '']))
  // A property with several values has a line for each.
  for (const [, name = '', value] of text.matchAll(/^(\w+)=(.*)$/gm))
    if (Object.hasOwn(values, name)) values[name] = `${values[name]} ${value}`.trim()
  return values
}

const wordsOf = (text = ''): string[] => text.split(/\s+/).filter((word) => word !== '')

/** Some distributions let every account use sudo with root's password, which gives no account any power. */
async function hasRootShell(system: System, user: string): Promise<boolean> {
  const isAllowed = async (one: string): Promise<boolean> =>
    (await query(system, ['sudo', '--non-interactive', '--list', `--other-user=${one}`, '/bin/sh'])).code === 0
  // A unit may name its user by a number.
  const name = (await output(system, ['id', '--user', '--name', '--', user])).trim()
  if (!(await isAllowed(name))) return false
  if (!(await isAllowed('nobody'))) return true
  const rules = await output(system, ['sudo', '--non-interactive', '--list', `--other-user=${name}`])
  return !/\s(target|root)pw\b/.test(rules) || /NOPASSWD|!authenticate/.test(rules)
}

/** Returns undefined if the account has the id of root, belongs to a privileged group, or gets a root shell from sudo. */
async function findUnprivileged(system: System, user: string): Promise<Account | undefined> {
  if (user === '') return undefined
  const [uid] = wordsOf(await output(system, ['id', '--user', '--', user])).map(Number)
  const groups = wordsOf(await output(system, ['id', '--groups', '--', user])).map(Number)
  const names = wordsOf(await output(system, ['id', '--groups', '--name', '--', user]))
  if (names.some((name) => PRIVILEGED_GROUPS.has(name)) || (await hasRootShell(system, user))) return undefined
  return uid! > 0 && groups.length > 0 && groups.every((gid) => gid > 0) ? { uid: uid!, gid: groups[0]! } : undefined
}

/**
 * @param mustLast whether to refuse an account that exists only while the unit runs. A rollback needs its hooks after a failure.
 * @throws Error unless the hooks of the unit have an unprivileged account
 */
export async function findHookAccount(system: System, unit: string, grant: Grant, mustLast: boolean): Promise<Account> {
  const { User, DynamicUser, LoadState } = await show(system, unit, ['User', 'DynamicUser', 'LoadState'])
  // A masked unit has no settings, even while it is still running.
  if (grant.hookUser === undefined && LoadState !== 'loaded')
    throw new Correctable(`systemd reports ${unit} as ${LoadState}`, 'install or unmask the unit')
  const user = grant.hookUser ?? User!
  const refuse = (why: string): never => {
    throw new MissingGrant(`the hooks of ${unit} ${why}`, { hookUser: true })
  }
  if (DynamicUser === 'yes' && user === User) {
    const { code, stdout } = await query(system, ['id', '--user', '--', user])
    if (code !== 0 || (mustLast && isDynamicId(Number(stdout))))
      refuse('have no permanent account, because the unit has DynamicUser=yes')
  }
  return (await findUnprivileged(system, user)) ?? refuse('would run as root, or as an account that can become root')
}

/** @throws Error if files of a bundle could get privileges through this unit */
export async function checkUnprivileged(system: System, unit: string): Promise<void> {
  const identity = ['User', 'DynamicUser', 'Group', 'SupplementaryGroups', 'AmbientCapabilities']
  const values = await show(system, unit, [...identity, ...STEPS])
  const refuse = (why: string): never => {
    throw new Correctable(`"directory" is refused, because ${unit} ${why}`, 'ship the server as a package instead')
  }
  const user = values['User']!
  // systemd allocates a dynamic user only if no account of that name exists.
  const isDynamic =
    values['DynamicUser'] === 'yes' &&
    /^[a-z_]/i.test(user) &&
    (await query(system, ['id', '--user', '--', user])).code !== 0
  if (!isDynamic && (await findUnprivileged(system, user)) === undefined)
    refuse('runs as root, or as an account that can become root')
  for (const group of wordsOf(`${values['Group']} ${values['SupplementaryGroups']}`)) {
    const { stdout } = await query(system, ['getent', 'group', '--', group])
    const [name = '', , gid] = stdout.split(':')
    if (gid === '0' || PRIVILEGED_GROUPS.has(name)) refuse(`runs in the privileged group ${name}`)
  }
  const capability = wordsOf(values['AmbientCapabilities']).find((one) => !HARMLESS.has(one))
  if (capability !== undefined) refuse(`has the capability ${capability}`)
  const step = STEPS.find((name) => values[name]!.includes(DIRECTORIES))
  if (step !== undefined) refuse(`refers to ${DIRECTORIES} in ${step}`)
}

export const DROP_IN = 'upstart-peer.conf'
export const dropInOf = (system: System, unit: string): string =>
  join(system.root, 'etc/systemd/system', `${unit}.d`, DROP_IN)

/** Returns an empty string if the unit has no drop-in. */
export function readDropIn(system: System, unit: string): string {
  const path = dropInOf(system, unit)
  return existsSync(path) ? readFileSync(path, 'utf8') : ''
}

/** Returns the command with absolute paths, or undefined if the unit keeps its own command. */
export function resolveCommand(
  system: System,
  unit: string,
  { directory, command }: Installation
): string[] | undefined {
  if (command === null) return undefined
  if (directory === null) throw new Error('a command needs a directory')
  return command.map((word) =>
    word.startsWith('./') ? `${directoryOf(system, unit, directory)}${word.slice(1)}` : word
  )
}

/** @throws Error unless the program is an executable file. A program in the directory must not be reached through a symlink. */
export function checkProgram(system: System, unit: string, installation: Installation): void {
  const [program] = resolveCommand(system, unit, installation) ?? []
  if (program === undefined) return
  const name = installation.command![0]!
  if (!name.startsWith('./')) {
    if (!existsSync(program)) throw new Error(`${program} is not installed on this host`)
    return
  }
  // Each step is examined before the next one is taken, so no symlink of the bundle is followed.
  let path = realpathSync(directoryOf(system, unit, installation.directory!))
  const steps = name.split('/').slice(1)
  for (const [index, step] of steps.entries()) {
    path = join(path, step)
    const status = lstatSync(path, { throwIfNoEntry: false })
    const isValid = index < steps.length - 1 ? status?.isDirectory() : status?.isFile() && (status.mode & 0o100) !== 0
    if (isValid !== true)
      throw new Error(`${name} must be an executable file in "directory", and must not be a symlink`)
  }
}

/** Within double quotes, systemd still interprets backslashes, specifiers (%) and variables ($). */
const quote = (word: string): string => `"${word.replace(/[\\"]/g, '\\$&').replace(/[%$]/g, '$&$&')}"`

/** This is all that release 0.3.0 wrote, so a drop-in has a command if it starts with this text. */
export const formatExecStart = (words: readonly string[]): string =>
  `[Service]\nExecStart=\nExecStart=${words.map(quote).join(' ')}\n`

const NO_NEW_PRIVILEGES = 'NoNewPrivileges=yes\n'

/**
 * @param present the unit's drop-in. If release 0.3.0 wrote it, the server and its rollback may rely on a setuid program.
 * @param executable a directory that the unit's `NoExecPaths` must not cover
 */
export function formatDropIn(words: readonly string[], present: string, executable: string | undefined): string {
  const privileges = present === '' || present.includes(NO_NEW_PRIVILEGES) ? NO_NEW_PRIVILEGES : ''
  return `${formatExecStart(words)}${privileges}${executable === undefined ? '' : `ExecPaths=${executable}\n`}`
}

/** Replaces the drop-in, or removes it if `text` is empty. A crash before the reload is made up for by the next call. Returns whether systemd was reloaded. */
export async function setDropIn(system: System, unit: string, text: string): Promise<boolean> {
  const path = dropInOf(system, unit)
  if (readDropIn(system, unit) === text) {
    if ((await show(system, unit, ['NeedDaemonReload']))['NeedDaemonReload'] !== 'yes') return false
  } else if (text === '') {
    rmSync(path)
    sync(dirname(path))
  } else {
    const draft = `${path}.${process.pid}`
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(draft, text, { mode: 0o644, flush: true })
    renameSync(draft, path)
    for (const directory of [dirname(path), dirname(dirname(path))]) sync(directory)
  }
  await output(system, ['systemctl', 'daemon-reload'])
  return true
}
