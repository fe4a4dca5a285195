/** Describes a Node.js project from its package.json. */
import { normalize } from 'node:path'
import { judgeDriver } from './driver-evidence.ts'
import { type Findings, type Framework, guessed, noteIf, type Values } from './findings.ts'
import { checkVersion } from './known-versions.ts'
import { Next } from './next.ts'
import { type DatabaseTool, findDatabaseTool } from './node-databases.ts'
import type { NodePackage } from './node-package.ts'
import { choosePackageManager, listCompileSteps, planInstallation } from './package-managers.ts'
import { forNodeHosts, listNeededTools } from './package-scripts.ts'
import { withPortVariable } from './shell-edits.ts'

const SOURCE = 'package.json'
const DRIVERS = ['pg', 'postgres', 'mysql', 'mysql2', 'mariadb', 'mongodb', 'mongoose', 'mssql', 'oracledb']
const SQLITE_DRIVERS = ['sqlite3', 'better-sqlite3', '@libsql/client']
const MIGRATION_SCRIPTS = [
  'migrate:deploy',
  'db:migrate:deploy',
  'migrate:prod',
  'migrate',
  'db:migrate',
  'migration:run'
]
/** This command of Prisma asks questions, and may reset the database. */
const DEVELOPMENT_MIGRATION = /\bmigrate dev\b/
const DEVELOPMENT_SERVER =
  /\b(nodemon|ts-node-dev|tsx watch|next dev|nest start|react-scripts start|vite(?! preview))\b|--watch\b/
const OUTPUTS = ['dist', 'build', 'out', '.output']

export class NodeProject implements Framework {
  readonly data: Findings[]
  readonly #node: NodePackage
  readonly #next: Next | undefined
  readonly #tool: DatabaseTool | undefined

  constructor(node: NodePackage) {
    this.#node = node
    this.#next = node.has('next') ? new Next(node) : undefined
    this.#tool = findDatabaseTool(node)
    const hasSqlite = node.packages.some((name) => SQLITE_DRIVERS.includes(name))
    const drivers = hasSqlite ? [] : node.packages.filter((name) => DRIVERS.includes(name))
    this.data = this.#tool?.data ?? drivers.map((driver) => judgeDriver(node.project, SOURCE, driver))
    for (const [name, major] of node.majors) checkVersion(node.project, name, major)
  }

  provides(program: string): boolean {
    return this.#node.programs.has(program.replace(/^(\.\/)?node_modules\/\.bin\//, ''))
  }

  forHosts(line: string): string {
    return forNodeHosts(this.#node, line)
  }

  #chooseStart(): string | undefined {
    const { project, manifest } = this.#node
    const script = ['start:prod', 'start'].find((name) => this.#node.script(name) !== undefined)
    if (script !== undefined) return `npm run ${script}`
    const { main } = manifest
    const isBuilt = this.#node.script('build') !== undefined
    const existing = project.find(...(main === undefined ? [] : [main]), 'server.js', 'index.js', 'app.js')
    const file = existing ?? (isBuilt ? main : undefined)
    return file && `node ${file}`
  }

  #findMigration(): Findings {
    const node = this.#node
    const tool = this.#tool
    const isForProduction = (script: string | undefined): boolean =>
      script !== undefined && !DEVELOPMENT_MIGRATION.test(script)
    const name = MIGRATION_SCRIPTS.find((one) => isForProduction(node.script(one)))
    const recording = tool?.migrate === undefined ? [] : [this.forHosts(tool.migrate)]
    if (name !== undefined)
      return { guesses: guessed(SOURCE, { migrate: this.forHosts(`npm run ${name}`) }), recording }
    if (tool?.migrate !== undefined) return { guesses: guessed(tool.source, { migrate: recording[0] }), recording }
    if (tool !== undefined)
      return {
        notes: [`${tool.source} has no migrations yet, so nothing creates the tables. Generate them, and add "migrate"`]
      }
    const scripts = [...node.manifest.scripts.keys()].filter((one) => /migrat/i.test(one))
    const note = `if one of the scripts ${scripts.join(', ')} migrates the data in production, add its line as "migrate"`
    return { notes: noteIf(scripts.length > 0, note) }
  }

  #findCommand(hasData: boolean): string | undefined {
    const start = this.#next === undefined ? this.#chooseStart() : this.#next.chooseStart(hasData)
    return start && withPortVariable(this.#node.project, this.forHosts(start))
  }

  #noteIgnoredPort(command: string): string[] {
    const [, file = ''] = /\bnode ([\w./-]+)$/.exec(command) ?? []
    const code = this.#node.project.readCode(file)
    return noteIf(
      /\.listen\(\s*\d|\bport\s*=\s*\d/i.test(code) && !/\benv\b/.test(code),
      `${file} seems to listen on a fixed port. Let it use process.env.PORT, or add that port as "port"`
    )
  }

  findCommands(known: Values): Findings[] {
    const command = known.command === undefined ? this.#findCommand(known.data !== undefined) : undefined
    return [{ guesses: guessed(SOURCE, { command, variables: { NODE_ENV: 'production' } }) }, this.#findMigration()]
  }

  /** Finds the directories that the script `build` writes. They need not exist yet. */
  #findOutput(command: string): Findings {
    const node = this.#node
    const { project } = node
    if (node.script('build') === undefined) return {}
    const [, compiled] = /"outDir"\s*:\s*"([\w./-]+)"/.exec(project.readCode('tsconfig.json')) ?? []
    const isCompiled = compiled !== undefined && /\btsc\b/.test(node.script('build')!)
    const named = (command.match(/[\w./-]+/g) ?? []).map((word) => normalize(word).split('/')[0])
    const usual = OUTPUTS.filter((one) => project.has(one) || named.includes(one))
    const include = isCompiled ? [...usual, normalize(`${compiled}/.`)] : usual
    return {
      guesses: guessed(SOURCE, { include: include.filter((path) => !/^\.\.?(\/|$)/.test(path)) }),
      notes: noteIf(include.length === 0, 'it is not known what the script "build" writes. Add its output to "include"')
    }
  }

  findBuild({ command = '', migrate = '', workers = {} }: Values): Findings[] {
    const node = this.#node
    const next = this.#next
    const isStandalone = next?.isStandalone(command) === true
    const ofServer = isStandalone ? [] : (next?.tools ?? [])
    const others = [migrate, ...Object.values(workers)].filter((line) => line !== '')
    const needed = [...new Set([...[command, ...others].flatMap((line) => listNeededTools(node, line)), ...ofServer])]
    const generate = node.has('prisma') ? this.#tool?.generate : undefined
    const compile = [
      ...(generate === undefined ? [] : [generate]),
      ...listCompileSteps(node),
      ...(next?.listCopySteps(command) ?? [])
    ]
    const hasOwnCopy = isStandalone && others.length === 0
    const isShipped = needed.length > 0 || (node.packages.length > 0 && !hasOwnCopy)
    // Removing packages may remove the generated client too.
    const keepsTools = needed.length > 0 || generate !== undefined || !isShipped
    const { steps, isPruned } = planInstallation(node, compile, keepsTools)
    const packages = isShipped ? ['node_modules', ...(this.#tool?.include ?? [])] : []
    const isIdle = !isShipped && compile.length === 0
    return [
      {
        guesses: guessed(SOURCE, { build: isIdle ? undefined : steps.join(' && '), include: packages }),
        notes: [
          ...noteIf(
            needed.length > 0,
            `the development packages are shipped too, because the hosts run ${needed.join(' and ')}`
          ),
          ...noteIf(
            isPruned,
            `"build" removes the development packages from node_modules, and "${choosePackageManager(node).name} install" restores them`
          ),
          ...this.#noteIgnoredPort(command),
          ...noteIf(DEVELOPMENT_SERVER.test(command), '"command" starts a server for development. Replace it')
        ]
      },
      next?.findOutput(command) ?? this.#findOutput([command, ...Object.values(workers)].join(' '))
    ]
  }
}
