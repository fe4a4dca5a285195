/** Type-checks the sources of an upgrade with the TypeScript compiler of the author's own project. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { withProcesses, withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { classifyExit } from '../../base/os/exit.ts'
import { ENTRY_FILES, PACKAGE_ROOT } from '../../base/types/own-package.ts'

export interface TypeReport {
  /** The errors, in the format `v2/seats.ts:12: Property 'hold' does not exist`. */
  errors: string[]
  /** Why the types were not checked, or undefined if they were. */
  unchecked: string | undefined
}

/** The time limit for the compiler. Even a large project normally takes only seconds. */
const LIMIT = { timeout: 120_000, killSignal: 'SIGKILL' } as const

/**
 * A module with a type error, which shows whether the compiler has checked the types. It stops before that step if it cannot parse a
 * dependency, and the errors of dependencies are not reported.
 */
const CONTROL = { name: 'upstart-control.ts', text: "export const control: number = ''\n" } as const

/** The compiler options for a project without a tsconfig.json. They match "Types in an editor" in docs/tasks/classes.md. */
const OPTIONS = {
  target: 'esnext',
  module: 'nodenext',
  strict: true,
  allowImportingTsExtensions: true,
  skipLibCheck: true
}

/** Lists the directory and all its ancestors. */
function above(directory: string): string[] {
  const parent = dirname(directory)
  return parent === directory ? [directory] : [directory, ...above(parent)]
}

function findCompiler(directory: string): string | undefined {
  try {
    const manifest = createRequire(join(directory, 'module.js')).resolve('typescript/package.json')
    const path = join(dirname(manifest), 'bin/tsc')
    return existsSync(path) ? path : undefined
  } catch {
    // TypeScript is not installed in the project.
    return undefined
  }
}

/** Returns a tsconfig that checks only the given modules, with the project's own options. */
function configurationFor(directory: string, modules: readonly string[]): object {
  const directories = above(directory)
  const found = directories.map((one) => join(one, 'tsconfig.json')).find((one) => existsSync(one))
  const typeRoots = directories.map((one) => join(one, 'node_modules/@types')).filter((one) => existsSync(one))
  const text = found === undefined ? '' : readFileSync(found, 'utf8')
  const isInstalled = directories.some((one) => existsSync(join(one, 'node_modules/upstart-peer/package.json')))
  const types = typeRoots.some((one) => existsSync(join(one, 'node'))) ? { types: ['node'] } : {}
  return {
    ...(found === undefined ? {} : { extends: found }),
    compilerOptions: {
      ...(found === undefined ? { ...OPTIONS, ...types } : {}),
      ...(text.includes('"typeRoots"') ? {} : { typeRoots }),
      ...(isInstalled || text.includes('"paths"')
        ? {}
        : { paths: Object.fromEntries([...ENTRY_FILES].map(([name, file]) => [name, [file]])) }),
      // If the project sets "outDir" and no "rootDir", the compiler would use the temporary directory of this tsconfig as the
      // root.
      rootDir: directories.at(-1),
      noEmit: true,
      incremental: false,
      composite: false,
      tsBuildInfoFile: null
    },
    files: modules.map((one) => resolve(directory, one)),
    include: []
  }
}

/**
 * Returns whether a file belongs to a dependency. Errors in such a file are ignored, because the dependency was not written for
 * the author's compiler options.
 */
const isForeign = (path: string): boolean =>
  path.includes('/node_modules/') || ['src', 'node'].some((own) => path.startsWith(join(PACKAGE_ROOT, own, '/')))

/** The exit codes of a compiler that has printed all of its errors. */
const REPORTED_ERRORS: readonly number[] = [1, 2]

const ERROR = /^(.+)\((\d+),\d+\): error TS\d+: (.*)$/

/** Type-checks the given modules. @param directory the directory that contains `upgrade.ts` @param modules paths relative to `directory` */
export async function typeErrors(directory: string, modules: readonly string[]): Promise<TypeReport> {
  const typed = modules.filter((one) => /\.[cm]?ts$/.test(one))
  if (typed.length === 0) return { errors: [], unchecked: undefined }
  const compiler = findCompiler(directory)
  if (compiler === undefined)
    return {
      errors: [],
      unchecked: 'TypeScript is not installed in the project; add it with "npm install --save-dev typescript"'
    }
  return await withScratchDirectory('types', async (work) => {
    const configuration = join(work, 'tsconfig.json')
    const control = join(work, CONTROL.name)
    await writeFile(control, CONTROL.text)
    await writeFile(configuration, JSON.stringify(configurationFor(directory, [...typed, control])))
    const args = [compiler, '--project', configuration, '--pretty', 'false']
    const child = spawn(process.execPath, args, { ...LIMIT, cwd: directory, stdio: ['ignore', 'pipe', 'pipe'] })
    const said: string[] = []
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => said.push(text))
    const [code, signal] = await withProcesses(
      () => child.kill('SIGKILL'),
      () => once(child, 'close')
    )
    const all = said.join('').split('\n')
    const lines = all.filter((line) => basename(ERROR.exec(line)?.[1] ?? '') !== CONTROL.name)
    const errors = lines.flatMap((line) => {
      const [, file, at, text] = ERROR.exec(line) ?? []
      if (file === undefined || isForeign(resolve(directory, file))) return []
      return [`${relative('', resolve(directory, file))}:${at}: ${text}`]
    })
    const hasResult = lines.length < all.length || errors.length > 0
    if (hasResult && REPORTED_ERRORS.includes(code)) return { errors, unchecked: undefined }
    const how = child.killed ? `did not finish within ${LIMIT.timeout / 1000} s` : classifyExit(code, signal).how
    const cause = lines.find((line) => line.trim() !== '')
    const problem = `the TypeScript compiler ${how}, and its check is incomplete`
    return { errors, unchecked: cause === undefined ? problem : `${problem}: ${cause}` }
  })
}
