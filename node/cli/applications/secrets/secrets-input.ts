/** Reads and checks what `upstart secrets` is to send, before any host is changed (SPEC C68). No message quotes the file. */

import { createReadStream, existsSync, realpathSync } from 'node:fs'
import { relative } from 'node:path'
import { Refusal, UsageRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { advise, upstart } from '../../../../src/remedy.ts'
import { isManagedSecrets } from '../../../../src/upgrade/managed-secrets.ts'
import { askGit, findTop } from '../../../authoring/application/git.ts'
import type { ReleaseHistory } from '../../../authoring/application/release-history.ts'
import { findServiceFile, readServiceFile, type ServiceFile } from '../../../authoring/application/service-file.ts'
import { isEnvironmentFile } from '../../../authoring/pack/checks/secrets.ts'
import { isFile, isInside } from '../../../authoring/pack/programs/file-trees.ts'
import { openStandardInput } from '../../../base/os/shared-descriptors.ts'
import { unreadable } from '../../../base/os/system-errors.ts'
import {
  formatVariables,
  listAssignments,
  listInvalidVariables,
  parseVariables
} from '../../../library/program/host-variables.ts'
import { keepIgnored } from '../../../peer/keys/work-tree.ts'
import { findMembers } from '../../../peer/status/remedies/server-rollback.ts'
import type { Status } from '../../../peer/status/report/status.ts'
import { findRemovedName } from '../../../peer/status/rollout/upgrade-end.ts'
import { listOwn, listOwnNamed } from '../service-files.ts'
import { objectOfService } from '../service-targets.ts'
import { type Doubt, listDoubts, parseDotenv, type SecretsFormat, splitLines } from './secrets-format.ts'
import { listUnset, type WantedSecrets } from './secrets-host.ts'

/** Linux starts no program that has a longer variable. */
const MAX_BYTES = 128 * 1024

const wrong = (problem: string, fix: string): Refusal =>
  new Refusal('WrongSecrets', `nothing was sent, because ${problem}`, { fix })

/** A path takes precedence over a name. */
async function listMeant(given: string | undefined, contextFile: string | undefined): Promise<string[]> {
  if (given === undefined) return listOwn()
  if (given.includes('/') || findServiceFile(given) !== undefined) return [given]
  return await listOwnNamed(given, contextFile)
}

/** @param given the value of `--service` */
export async function selectService(given: string | undefined, contextFile?: string): Promise<ServiceFile> {
  const [only, ...others] = await listMeant(given, contextFile)
  if (others.length > 0)
    throw new UsageRefusal('SeveralServices', `this repository has several services: ${[only, ...others].join(', ')}`, {
      fix: 'choose one with --service DIR'
    })
  const file = only === undefined ? undefined : findServiceFile(only)
  if (file !== undefined) return await readServiceFile(file)
  throw new UsageRefusal('NoServiceFile', `there is no service file ${given === undefined ? 'here' : `for ${given}`}`, {
    fix: advise('repair', 'pass its name or its directory with --service, or write one', upstart`init --app`)
  })
}

/** The path comes from a commit, and root writes it. @throws Refusal unless it is the path of a secrets file */
export function readWanted({ settings: { secrets, name }, path, placeOf }: ServiceFile): WantedSecrets {
  const usual = `/etc/upstart-peer/${name.toLowerCase()}.env`
  if (secrets === undefined)
    throw new Refusal('Usage', `${path} names no secrets file`, {
      fix: `add "secrets: { file: ${usual}, names: [SECRET_KEY] }"`
    })
  if (isManagedSecrets(secrets.file)) return secrets
  const problem = `${placeOf('secrets')}: this command writes only /etc/upstart-peer/*.env, and not ${secrets.file}`
  throw new Refusal('UnsafePath', problem, { fix: `write "file: ${usual}"` })
}

/** Returns the first version of an object that may run again: the oldest one on any peer, or the one that a rollback restores. */
function findOldestInUse(status: Status, object: string): number {
  const versions = status.log.filter(({ classes }) => classes.some((one) => one.object === object))
  const running = findMembers(status, object).map(({ objects }) => objects[object]!.version)
  return Math.min(versions.at(-2)?.version ?? 0, ...running)
}

/** @throws Refusal if another service needs the file */
export function refuseSharedFile({ fleet, object }: ReleaseHistory, { file }: WantedSecrets): void {
  const { status, chain, rivals } = fleet
  for (const { content } of [...chain, ...rivals].map(({ envelope }) => envelope))
    for (const { to } of content.classes.filter(({ needs }) => needs?.files?.includes(file) === true)) {
      const other = objectOfService(status, to)
      if (other === object || findRemovedName(status, [to]) !== undefined) continue
      if (content.version >= findOldestInUse(status, other))
        throw wrong(`${file} belongs to the service ${to}`, CHOOSE_ANOTHER)
    }
}

export const CHOOSE_ANOTHER = 'choose another "file" in the service file'

/** Whether a version of the service reads the file. */
export const readsFile = (history: ReleaseHistory, version: number, file: string): boolean =>
  history.versions.find((one) => one.version === version)?.upgrade.needs?.files?.includes(file) === true

/** Returns the names that the running versions and the newest one require. The service file may have dropped some of them since. */
export async function listDeployedNames(history: ReleaseHistory, file: string): Promise<string[]> {
  const running = findMembers(history.fleet.status, history.object).map(
    ({ objects }) => objects[history.object]!.version
  )
  const names = new Set<string>()
  for (const one of history.versions) {
    const isInUse = one === history.newest || running.includes(one.version)
    if (!isInUse || !readsFile(history, one.version, file)) continue
    for (const name of (await history.recordOf(one))?.secretNames ?? []) names.add(name)
  }
  return [...names]
}

async function readBounded(path: string): Promise<Buffer> {
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of path === '-' ? openStandardInput() : createReadStream(path)) {
    parts.push(part)
    bytes += part.length
    if (bytes > MAX_BYTES)
      throw new Refusal('Oversize', `${labelOf(path)} is larger than ${MAX_BYTES / 1024} KiB`, {
        fix: 'keep large secrets in files on the hosts, and list those under "needs"'
      })
  }
  return Buffer.concat(parts)
}

const labelOf = (path: string): string => (path === '-' ? 'the input' : path)

/** Every peer gets the files of a release, which has everything that git does not ignore except for the usual environment files. */
async function refuseShippedFile({ directory }: ServiceFile, path: string): Promise<void> {
  if (path === '-' || !isFile(path)) return
  const root = realpathSync(directory)
  const real = realpathSync(path)
  if (!isInside(root, real) || isEnvironmentFile(real)) return
  const isIgnored = async () => (await askGit(root, 'check-ignore', '--', relative(root, real))) !== undefined
  if (findTop(root) !== undefined && (await isIgnored())) return
  throw wrong(
    `a release could ship ${path} to every peer`,
    "give it a name that ends in .env, or move it out of the application's directory"
  )
}

export interface SecretsSource {
  /** The argument of the command. */
  path: string
  /** What the hosts get, which is in the format of systemd. */
  contents: Buffer
  /** The entries that may be sent only to hosts that already have them. */
  doubts: Doubt[]
  warnings: string[]
}

/** Only the first variable is named. After a malformed line, what looks like a name may be a part of a value. */
export function refuseDoubts(path: string, doubts: readonly Doubt[], format?: SecretsFormat): void {
  const [doubt, ...others] = doubts
  if (doubt === undefined) return
  const { name, first, reason } = doubt
  const line = `line ${first} of ${labelOf(path)}`
  const lines = `${others.length === 1 ? 'line' : 'lines'} ${formatSome(others.map((one) => String(one.first)))}`
  const problem = `${name === undefined ? line : `${name} in ${line}`} ${reason}${others.length === 0 ? '' : ` (see also ${lines})`}`
  const edit = name === undefined ? 'correct that line' : 'write the exact value between single quotes'
  const otherwise = format === undefined ? ', or pass --format systemd if the file was written for systemd' : ''
  const fix = doubt.isValidDotenv
    ? 'say how the file is meant, with --format dotenv or --format systemd'
    : edit + otherwise
  throw new Refusal('WrongSecrets', `nothing was changed, because ${problem}`, { fix })
}

/** A file that means the same in both formats is sent as it is, so that the flag alone restarts nothing. */
function convert(contents: Buffer, format: SecretsFormat | undefined): Pick<SecretsSource, 'contents' | 'doubts'> {
  const doubts = format === 'systemd' ? [] : listDoubts(contents.toString())
  if (format !== 'dotenv' || doubts.length === 0) return { contents, doubts }
  const parsed = parseDotenv(contents.toString())
  if (Array.isArray(parsed)) return { contents: Buffer.from(formatVariables(parsed)), doubts: [] }
  return { contents, doubts: [parsed] }
}

/** Returns the doubts whose lines have one of these names, as after a quote that is not closed. */
function listSwallowing(
  { contents, doubts }: Pick<SecretsSource, 'contents' | 'doubts'>,
  names: readonly string[]
): Doubt[] {
  const lines = splitLines(contents.toString())
  const hasName = (line: string): boolean => names.some((name) => line.includes(name))
  return doubts.filter(({ first, last }) => lines.slice(first - 1, last).some(hasName))
}

function listWarnings(label: string, contents: Buffer, listed: readonly string[]): string[] {
  const variables = listAssignments(contents.toString()).flatMap(({ variable }) => (variable ? [variable] : []))
  return [...Map.groupBy(variables, ([name]) => name)].flatMap(([name, all]) => {
    const values = all.map(([, value]) => value)
    if (values.at(-1) === '' && listed.includes(name)) return `${name} is empty in ${label}`
    return new Set(values).size > 1 ? `${name} has several values in ${label}, and the last one counts` : []
  })
}

/** Reads an environment file, or stdin for `-`. @throws Refusal if the service could not start with it */
export async function readSecrets(
  service: ServiceFile,
  path: string,
  deployedNames: readonly string[],
  format?: SecretsFormat
): Promise<SecretsSource> {
  // Similar tools take NAME=VALUE, and the usual message would repeat it.
  if (path.includes('=') && !existsSync(path))
    throw new Refusal('Usage', 'the argument is not a file', {
      fix: 'write the variables into a file, and pass its path'
    })
  const written = await readBounded(path).catch((error: unknown) => {
    if (error instanceof Refusal) throw error
    return unreadable(path, 'pass a file with lines like NAME=value')(error)
  })
  await refuseShippedFile(service, path)
  const ofGit = path !== '-' && isFile(path) ? await keepIgnored(path) : []
  const label = labelOf(path)
  if (written.includes(0) || listInvalidVariables(written).length > 0)
    throw wrong(`${label} is not UTF-8 text`, 'save it as UTF-8')
  const source = convert(written, format)
  const { contents, doubts } = source
  const listed = [...service.settings.secrets!.names, ...deployedNames]
  refuseDoubts(path, format === 'dotenv' ? doubts : listSwallowing(source, listUnset(contents, listed)), format)
  const unset = listUnset(contents, service.settings.secrets!.names)
  if (unset.length > 0)
    throw wrong(`${label} does not set ${unset.join(', ')}, which ${service.path} lists`, 'add the missing variables')
  const dropped = listUnset(contents, deployedNames)
  if (dropped.length > 0)
    throw wrong(
      `${label} does not set ${dropped.join(', ')}, which a deployed release needs`,
      'keep those variables until all hosts run a release that does not list them'
    )
  // A command that fails in a pipe leaves an empty input.
  if (Object.keys(parseVariables(contents.toString())).length === 0)
    throw wrong(`${label} sets no variable`, 'write lines like NAME=value')
  return { path, contents, doubts, warnings: [...ofGit, ...listWarnings(label, contents, listed)] }
}
