/**
 * The sources of the three services. Each keeps a set of keys on every member, and tells clients its build, which is the number
 * of the version that its code was written for.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildSync } from 'esbuild'
import type { ClusterQuirks } from '../../../../sim/toy/quirks.ts'
import { startLimitMs } from '../../../../sim/toy/rules.ts'
import type { Code, Service } from '../episode.ts'
import { slowdown } from '../patience.ts'
import { formatTour, type Tour } from '../tour-law.ts'

/** The check never generates a key with this prefix, so only real clients reveal a defect. */
export const KEY_PREFIX = 'client-'
/** The key that a faulty migration drops. Clients write it before the first step, so every rehearsal can miss it. */
export const FRAGILE_KEY = `${KEY_PREFIX}first`

/** The time limit of the toy server's hooks, except for `check`. */
export const HOOK_LIMIT_MS = 4_000

export interface SourcesInit {
  build: number
  code: Code
  quirks: ClusterQuirks
  toyDirectory: string
  tour: Tour | undefined
}

export interface Sources {
  /** The fields of the service in `upgrade.ts`. */
  fields: Record<string, unknown>
  files: Record<string, string>
}

/** An upgrade has to start its processes between two crashes, and no setting makes that faster on an overloaded machine. */
const formatCrash = ({ defect }: Code): string =>
  defect === undefined
    ? ''
    : `if (key.startsWith('${KEY_PREFIX}')) setTimeout(() => process.exit(1), ${Math.round(defect.afterMs * slowdown())})`

const formatTransform = (condition: string): string => `import type { TransformContext } from 'upstart-peer'
export default function transform(context: TransformContext): void {
  for (const [key, value] of context.old.state.entries()) if (${condition}) context.new.state.put(key, value)
}
`

function writeClass({ build, code, tour }: SourcesInit): Sources {
  const concurrent = { kind: 'observer', concurrent: true }
  const methods = {
    put: 'mutator',
    list: 'observer',
    build: 'observer',
    ...(tour && { tour: concurrent, visit: concurrent })
  }
  const notes = `import type { ObjectContext } from 'upstart-peer'
export default class Notes {
  static methods = ${JSON.stringify(methods)} as const
  static calls = ${JSON.stringify(tour === undefined ? {} : { Notes: build })}
  readonly context: ObjectContext
  constructor(context: ObjectContext) { this.context = context }
  put(key: string): void {
    this.context.state.put('key/' + key, true)
    ${formatCrash(code)}
  }
  list(): string[] { return [...this.context.state.entries()].map(([key]) => key.slice('key/'.length)) }
  build(): number { return ${build} }${tour === undefined ? '' : formatTour(tour)}
}
`
  const migration = code.losesData && { transform: './lose.ts', undo: './keep.ts' }
  return {
    fields: { object: './notes.ts', ...(build > 1 && { past: 'subtype', changes: ['build'] }), ...migration },
    files: {
      'notes.ts': notes,
      'lose.ts': formatTransform(`key !== 'key/${FRAGILE_KEY}'`),
      'keep.ts': formatTransform('true')
    }
  }
}

/** Each key is a file, because a rehearsal counts files. It would notice a lost line only if it had sampled a request for the list. */
function formatProgram(build: number, code: Code, address: string): string {
  // An import would also load the lazy exports of these modules, which doubles the cost of a start.
  return `const { mkdirSync, readdirSync, writeFileSync } = process.getBuiltinModule('node:fs')
const { createServer } = process.getBuiltinModule('node:http')
const path = process.env.UPSTART_STATE + '/keys/'
mkdirSync(path, { recursive: true })
createServer((request, response) => {
  const [, route, key = ''] = request.url.split('/')
  if (route === 'put') writeFileSync(path + key, key)
  ${formatCrash(code)}
  response.setHeader('content-type', 'application/json')
  response.end(JSON.stringify(route === 'list' ? readdirSync(path).sort() : route === 'build' ? ${build} : null))
}).listen(${address})
`
}

/** Returns the files of a repository with the same program, so that `Files` can move between both ways of releasing it. */
export function writeApplication(build: number, code: Code): Record<string, string> {
  const settings = {
    ...{ name: 'Files', command: 'node files.mjs', hosts: 'each', data: ['keys'] },
    migrate: code.losesData ? `rm -f keys/${FRAGILE_KEY}` : 'true',
    schedule: { canary: { count: 1, soak: '2s' } },
    rehearse: code.losesData ? 'all' : code.isCorrected ? 'none' : 'canaries'
  }
  return {
    'upstart-service.yaml': JSON.stringify(settings),
    'files.mjs': formatProgram(build, code, "process.env.PORT, '127.0.0.1'")
  }
}

function writeProgram({ build, code }: SourcesInit): Sources {
  const copyAnd = (last: string) => ({
    command: ['sh', '-c', `cd "$UPSTART_NEW_STATE" && cp -R "$UPSTART_OLD_STATE/keys" . && ${last}`]
  })
  const migration = code.losesData && { transform: copyAnd(`rm -f keys/${FRAGILE_KEY}`), undo: copyAnd('true') }
  const object = { command: ['node', './files.mjs'], http: true }
  return {
    fields: { object, ...(build > 1 && { past: 'subtype', changes: ['GET /build'] }), ...migration },
    files: { 'files.mjs': formatProgram(build, code, 'process.env.UPSTART_SOCKET') }
  }
}

let bundledServer: string | undefined

function writeServer({ build, quirks, toyDirectory }: SourcesInit): Sources {
  const { hooks } = quirks
  const entryPoints = [join(import.meta.dirname, 'toy-server.ts')]
  bundledServer ??= buildSync({ entryPoints, bundle: true, platform: 'node', format: 'cjs', write: false })
    .outputFiles[0]!.text
  const server = {
    directory: './toy',
    command: ['node', 'server.cjs'],
    variables: { TOY_DIRECTORY: toyDirectory, TOY_BUILD: String(build) },
    ...Object.fromEntries(hooks.map((hook) => [hook, ['bash', 'hook.sh', hook]])),
    timeouts: Object.fromEntries(hooks.map((hook) => [hook, hook === 'check' ? '10s' : `${HOOK_LIMIT_MS}ms`])),
    minReady: { first: '2s', others: '1s' },
    start: { within: `${startLimitMs(quirks, 10_000)}ms` }
  }
  const hook = readFileSync(join(import.meta.dirname, 'hook.sh'), 'utf8')
  return {
    fields: { server, needs: { files: [toyDirectory] } },
    files: { 'toy/server.cjs': bundledServer, 'toy/hook.sh': hook }
  }
}

export const SOURCES: Readonly<Record<Service, (init: SourcesInit) => Sources>> = {
  Notes: writeClass,
  Files: writeProgram,
  Toy: writeServer
}
