/** The checks and warnings that `pack` applies to servers. */
import { statSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import type { ClassDefinition } from '../../../../src/upgrade/define.ts'
import type { ClassUpgrade } from '../../../../src/upgrade/manifest.ts'
import { decodeModule } from '../../../../src/upgrade/module-names.ts'
import { HOOKS, type ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import type { UnitProgram } from '../../../../src/upgrade/unit-recipe.ts'
import { decodeMarkers, decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { findNeededPrograms } from '../../../base/os/shell-line.ts'
import { commandWords } from '../../../platform/servers/sandbox/hook.ts'
import { newPermissions } from '../checks/new-permissions.ts'
import type { FoundFile } from './file-trees.ts'

export const DIRECT_CLIENTS =
  'if clients or other nodes connect to it directly, make it a server (docs/tasks/servers.md). Otherwise, rolling back a failed upgrade loses whatever those clients wrote during the upgrade'

export const LOCALHOST_WARNING =
  'the server then sees every client as 127.0.0.1, which defeats rules that trust localhost (such as "trust" in pg_hba.conf, or the protected mode of Redis). Peers listen on loopback only, unless the operator specifies another address'

/** If a program has network access, suggests turning it into a server. */
export function adviseServer({ to, object, needs }: ClassUpgrade): string[] {
  if (needs?.network !== true || decodeModule(object).role !== 'program') return []
  return [`${to} may use the network; ${DIRECT_CLIENTS}`]
}

/**
 * Checks a class upgrade in which the old or the new version is a server. Requests to a server bypass the peer, so the
 * interface and adapter checks do not apply.
 * @param former the class before the upgrade, or null for a new class
 * @returns notes for the author, or undefined if neither version is a server
 */
export function checkServerUpgrade(
  definition: ClassDefinition,
  upgrade: ClassUpgrade,
  former: ClassUpgrade | null
): string[] | undefined {
  const { server } = decodeVersion(upgrade)
  const before = decodeVersion(former ?? undefined)?.server
  if (server === undefined && before === undefined) return undefined
  const { from, to, future, past, transform } = upgrade
  if (future !== null || past !== null)
    throw new Refusal('Malformed', `class ${to}: the previous version is a server, and a server has no adapters`, {
      fix: 'remove "future" and "past"'
    })
  const notes = server?.ports === undefined ? adviseServer(upgrade) : [`${to} has "ports", and ${LOCALHOST_WARNING}`]
  if (former === null) return notes
  notes.push(...checkUnitUpgrade(upgrade, former))
  if (before === undefined)
    notes.push(
      `${from} becomes a server. Once a peer has upgraded, calls through that peer will fail, including calls through --proxy and --gateway. Clients have to connect to the server directly or through "ports"`
    )
  const closed = (before?.ports ?? []).filter(([port]) => !server?.ports?.some(([outer]) => outer === port))
  if (closed.length > 0)
    notes.push(
      `${to}: peers stop forwarding port ${closed.map(([port]) => port).join(', ')}, which this version no longer lists in "ports"`
    )
  if (server !== undefined && transform === null && server.undo === undefined && definition.undo === undefined)
    notes.push(
      `the recipe of ${to} has no "undo" setting, so "upstart undo" starts the previous version on the data that this version has written. If the vendor does not support such a downgrade, write undo: 'never' or undo: 'while-mixed'`
    )
  return [...notes, ...newPermissions(former, upgrade).map((text) => `${to}: this version allows more: ${text}`)]
}

/**
 * Refuses a version that changes who runs a server, because the data would stay behind.
 * @returns a note if the rollback would leave packages at their new versions
 */
function checkUnitUpgrade(upgrade: ClassUpgrade, former: ClassUpgrade): string[] {
  const { unit } = decodeVersion(upgrade)
  const before = decodeVersion(former).unit
  if (unit?.name !== before?.name)
    throw new Refusal(
      'Malformed',
      `class ${upgrade.to}: ${before?.name ?? 'the peer'} runs the previous version, and an upgrade cannot move its data to ${unit?.name ?? 'the peer'}`,
      { fix: 'keep "unit" as it was, or add the server as a new class with another name' }
    )
  const added = Object.keys(unit?.packages ?? {}).filter((name) => before?.packages?.[name] === undefined)
  if (added.length === 0 || decodeVersion(upgrade).server?.undo === 'never') return []
  return [
    `${upgrade.to}: the previous version does not name ${added.join(', ')}, so a rollback does not restore the versions that are installed now`
  ]
}

/**
 * Checks that peers will be able to run every bundled file that is named in the server's command or in a hook. Programs that
 * are installed on the host are looked up by each peer before the previous version stops.
 * @param directory the directory that contains `upgrade.ts`
 * @param packed the files that are included in the bundle
 * @returns warnings about the programs of shell lines. These programs may be created on the host, so they are not refused.
 */
export function checkCommands(
  directory: string,
  recipe: ServerProgram | UnitProgram,
  packed: readonly FoundFile[]
): string[] {
  const warnings: string[] = []
  for (const field of ['command', ...HOOKS] as const) {
    const command = recipe[field]
    for (const { name, isInLine } of command === undefined ? [] : findNeededPrograms(commandWords(command))) {
      if (!name.includes('/') || isAbsolute(name)) continue
      const [problem, fix] = findProblem(directory, recipe, packed, name) ?? []
      if (problem === undefined) continue
      const text = `server: "${field}" runs ${name}, but ${problem}`
      if (!isInLine) throw new Refusal('Usage', text, { fix: fix! })
      warnings.push(`${text}. Unless the file is created on the host, ${fix}`)
    }
  }
  return warnings
}

function findProblem(
  directory: string,
  recipe: ServerProgram | UnitProgram,
  packed: readonly FoundFile[],
  name: string
): [problem: string, fix: string] | undefined {
  if (recipe.directory === undefined)
    return ['the server has no "directory"', `put the file in ./service, and write directory: './service'`]
  const path = join(recipe.directory, name)
  // A symlink may point to a program on the peer's host. That program does not have to be installed on this machine.
  const link = packed.find((one) => one.type === 'symlink' && `${path}/`.startsWith(`${one.path}/`))
  if (link !== undefined && isAbsolute(link.target!)) return undefined
  const status = statSync(join(directory, path), { throwIfNoEntry: false })
  if (status?.isFile() !== true)
    return [`there is no file ${path}`, 'correct the path, which is relative to "directory"']
  if (link === undefined && !packed.some((one) => one.path === path))
    return [
      `${path} is not packed`,
      `move the file into "directory" and make sure that "exclude" does not match it. If the file holds a key, list it in "files"`
    ]
  return (status.mode & 0o100) === 0 ? [`${path} is not executable`, `run "chmod +x ${path}"`] : undefined
}

/**
 * Rejects servers in `upstart dev`. That command proxies calls to a class and restarts it on every edit, and neither is useful
 * for a server.
 */
export function refuseServersInDev(classes: readonly ClassDefinition[]): void {
  const server = classes.find((one) => decodeMarkers(one.schedule).server !== undefined)
  if (server === undefined) return
  throw new Refusal(
    'Usage',
    `${server.to} is a server, and "upstart dev" runs only classes that are called through a peer`,
    {
      fix:
        decodeMarkers(server.schedule).unit === undefined
          ? 'start the server by hand in a copy of its directory, and test its migration and its check hook with "upstart rehearse"'
          : 'try the version in a test fleet whose hosts have the unit'
    }
  )
}
