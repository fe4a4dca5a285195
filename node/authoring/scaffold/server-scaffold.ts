/** Generates the sources that `upstart init` writes for the first or the next version of a server. */
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import {
  DEFAULT_MIN_READY,
  HOOKS,
  type ServerCommand,
  type ServerProgram,
  type ServerRecipe
} from '../../../src/upgrade/server-recipe.ts'
import type { UnitProgram } from '../../../src/upgrade/unit-recipe.ts'
import {
  fileNameOf,
  formatFields,
  type GeneratedClasses,
  literal,
  literalKey,
  type Running,
  type Sources,
  scheduleField,
  unlessEmpty,
  upgradeFile,
  type Way,
  waySources,
  waysField
} from './scaffold.ts'
import { FILES } from './service-copy.ts'
import { findLackingHooks, type TestedRecipe } from './unit-recipes.ts'

export const READY_HOOK = `${FILES}/ready.sh`

export interface FirstServer {
  version: number
  name: string
  command: ServerCommand
  environment: ServerRecipe['environment']
  /** The files in the directory that are packed even though they may hold secrets. */
  files: readonly string[]
  stop: ServerRecipe['stop']
  /** The ports on which the server listens. There is at least one. */
  ports: readonly number[]
  /** The host files that the server reads. */
  needs: readonly string[]
}

const OF_CLASS = ' '.repeat(6)
const OF_RECIPE = ' '.repeat(8)
const writeNeeds = (files: readonly string[] | undefined): string =>
  formatFields({ needs: unlessEmpty(files) && { files } }, OF_CLASS)

export function writeFirstServer({
  version,
  name,
  command,
  environment,
  files,
  stop,
  ports,
  needs
}: FirstServer): Sources {
  const port = ports[0]!
  const inner = port < 55_536 ? port + 10_000 : port - 10_000
  const recipe = formatFields({ command, environment, files: unlessEmpty(files), stop }, OF_RECIPE)
  const server = `    ${name}: {
${formatFields({ new: version > 1 || undefined }, OF_CLASS)}      server: {
        // These files are installed in the state directory. The server runs in that directory, and must keep its data in it.
        directory: './${FILES}',
${recipe}        // Review this hook. Once the hook has kept succeeding for "minReady", the next member is stopped for its upgrade.
        ready: ['./ready.sh'],
        // To let the peer hold connections during a restart, move the server to port ${inner} and uncomment "ports".
        // The server then sees every client as 127.0.0.1, so first remove all rules that trust localhost.
        // ports: { ${port}: ${inner} },
        // docs/reference/server-recipes.md describes the other hooks: check, alive, leader, beforeStop and finish.
      },
${writeNeeds(needs)}    }`
  const ready = `#!/bin/bash
# Exit with 0 only when this member has caught up with its cluster.
# This draft only tests whether a port accepts connections, which a server usually does long before it has caught up.
# Replace it with the health check of your system, such as "etcdctl endpoint health".
exec 3<>/dev/tcp/127.0.0.1/${port}
`
  return { 'upgrade.ts': upgradeFile(version, `${name}, as a server`, [server]), [READY_HOOK]: ready }
}

export interface DraftHooks extends Pick<TestedRecipe, 'hooks' | 'comments'> {
  /** Hooks that are written as comments, because the author has to adapt them. */
  suggested?: TestedRecipe['hooks']
}

export interface FirstUnit extends DraftHooks {
  version: number
  name: string
  unit: string
  packages: Record<string, string>
  /** The label of the hosts that run the unit, unless all hosts run it. */
  label: string | undefined
}

/** Each package gets a line of its own, because these are the lines that an author edits and a reviewer compares. */
function formatUnit(unit: string, packages: Record<string, string> = {}): string {
  const lines = Object.entries(packages).map(([name, one]) => `${OF_RECIPE}  ${literalKey(name)}: ${literal(one)},\n`)
  const field = lines.length === 0 ? '' : `${OF_RECIPE}packages: {\n${lines.join('')}${OF_RECIPE}},\n`
  return `${formatFields({ unit }, OF_RECIPE)}${field}`
}

/** A script keeps its lines, so that it can be read and edited. They are not indented, because that would change the script. */
function formatCommand(command: ServerCommand): string {
  if (Array.isArray(command)) return `[${command.map(formatCommand).join(', ')}]`
  if (!command.includes('\n') || /[^\P{Cc}\n]|[\p{Zl}\p{Zp}\p{Cs}]/u.test(command)) return literal(command)
  return `\`\\\n${command.replace(/[\\`]|\$\{/g, '\\$&')}\``
}

function formatHooks(hooks: DraftHooks['hooks'], comments: DraftHooks['comments'] = {}): string {
  const lines = Object.entries(hooks).flatMap(([hook, command]) => [
    ...(comments[hook] ?? []).map((line) => `// ${line}`),
    ...(command === undefined ? [] : [`${hook}: ${formatCommand(command)},`])
  ])
  return lines.map((line) => `${OF_RECIPE}${line}\n`).join('')
}

/** Writes hooks as comments. */
const suggestHooks = (...hooks: Parameters<typeof formatHooks>): string =>
  formatHooks(...hooks).replace(/( {8})?(.*\n)/g, '$1// $2')

export function writeFirstUnit({ version, name, unit, packages, label, ...draft }: FirstUnit): Sources {
  const hooks = formatHooks(draft.hooks, draft.comments)
  const suggested = suggestHooks(draft.suggested ?? {})
  const schedule =
    label === undefined ? '' : `${scheduleField({ hosts: { labels: { [label]: ['yes'] }, areGroups: false } })}\n`
  const server = `    ${name}: {
${formatFields({ new: version > 1 || undefined }, OF_CLASS)}      server: {
${formatUnit(unit, packages)}${hooks}${suggested}        // docs/reference/server-recipes.md describes all hooks.
      },
${schedule}    }`
  return { 'upgrade.ts': upgradeFile(version, `${name}, as ${unit} runs it`, [server]) }
}

export interface NextServer {
  upgrade: ClassUpgrade
  recipe: ServerProgram | UnitProgram
  hosts: Running['hosts']
  /** The older versions that members may be running. They are needed if the newest version is being replaced. */
  ways: readonly Way[]
  /** What the running version says about downgrades. */
  undo?: 'never' | 'while-mixed' | undefined
  /** The rollback that this version replaces because members refuse it, and whether the undone version had a migration. */
  refusedRollback?: { version: number; migrates: boolean }
}

export function serverClasses(servers: readonly NextServer[]): GeneratedClasses {
  // Refer to a script that does not exist yet, so that `pack` rejects the sources until the author writes it. Null would be
  // accepted, and the server could then open data that is in the wrong format.
  const withScript = (way: Way): Way => ({
    ...way,
    transform: way.transform ?? { command: [wayScript(way.name)], files: [] }
  })
  const complete = servers.map((one) => ({ ...one, ways: one.ways.map(withScript) }))
  const sources = complete.map(({ upgrade, ways }) => waySources(fileNameOf(upgrade.to), ways))
  return { classes: complete.map(writeNextServer), sources: Object.assign({}, ...sources) }
}

function writeMigration({ recipe, undo, refusedRollback }: NextServer): string {
  if (refusedRollback === undefined && undo !== undefined)
    return `${'unit' in recipe ? '' : MIGRATION_HINT}      // The previous version limited its rollback. Remove this line if the vendor supports a downgrade from this version.
${formatFields({ undo }, OF_CLASS)}`
  if (refusedRollback === undefined)
    return `${'unit' in recipe ? '' : MIGRATION_HINT}      // Without "undo", a rollback starts the previous version on this version's data. If the vendor does not support downgrades, write:
      // undo: 'never',
`
  const { version, migrates } = refusedRollback
  const transform = migrates ? { command: [wayScript(String(version))] } : undefined
  return `      // Members refuse the rollback in version ${version}, so this version continues with the recipe that they run.
${formatFields({ transform, undo: 'never' }, OF_CLASS)}`
}

const MIGRATION_HINT = `      // The data stays in place. If its format changes, add a migration and a reverse migration:
      // transform: { command: ['./migrate.sh'] },
      // undo: { command: ['./migrate-back.sh'] },
`

/** Returns the next version of one server. The migrations and `finish` apply to a single upgrade, so they are not carried over. */
function writeNextServer(server: NextServer): string {
  const { upgrade, recipe, hosts, ways } = server
  const { directory, command, environment, variables, files, exclude, start, stop, ports, halfClose, finish } = recipe
  const hooks = Object.fromEntries(HOOKS.filter((name) => name !== 'finish').map((name) => [name, recipe[name]]))
  const { finish: _, ...timeouts } = recipe.timeouts ?? {}
  const { first, others } = recipe.minReady ?? DEFAULT_MIN_READY
  const isDefault = first === DEFAULT_MIN_READY.first && others === DEFAULT_MIN_READY.others
  const times = {
    timeouts: unlessEmpty(timeouts),
    minReady: isDefault ? undefined : recipe.minReady,
    drain: recipe.drain,
    start,
    stop
  }
  const unit = 'unit' in recipe ? formatUnit(recipe.unit, recipe.packages) : ''
  const fields = {
    directory,
    command,
    environment,
    variables,
    files: unlessEmpty(files),
    exclude
  }
  const lacking = 'unit' in recipe ? findLackingHooks(recipe) : undefined
  const suggested = lacking === undefined ? '' : suggestHooks(lacking.hooks, lacking.comments)
  const unfinished =
    finish === undefined
      ? ''
      : `${OF_RECIPE}// The previous version had this step. Uncomment the line if this version needs the step too.\n${OF_RECIPE}// finish: ${literal(finish)},\n`
  const schedule = hosts === undefined ? '' : `${scheduleField({ hosts })}\n`
  return `    ${upgrade.to}: {
      server: {
${unit}${formatFields(fields, OF_RECIPE)}${formatHooks(hooks)}${suggested}${formatFields({ ...times, ports: unlessEmpty(ports), halfClose }, OF_RECIPE)}${unfinished}      },${waysField(fileNameOf(upgrade.to), ways)}
${writeNeeds(upgrade.needs?.files?.filter((file) => file !== environment?.file))}${writeMigration(server)}${schedule}    }`
}

/** Returns the path of the migration script from an older version, which the author has to write. */
export const wayScript = (from: string): string => `./migrate-from-${from}.sh`
