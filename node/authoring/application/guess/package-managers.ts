/** Knows how npm, pnpm, Yarn and Bun install the packages of a project, whatever NODE_ENV is on the deploying machine. */

import { type Findings, guessed, noteIf } from './findings.ts'
import { checkVersion } from './known-versions.ts'
import type { NodePackage } from './node-package.ts'

export interface PackageManager {
  name: string
  installAll: string
  /** Installs only the packages for production, and removes the others. It runs the project's own install scripts. */
  installProduction?: string
  /** Removes the development packages, without running the project's own install scripts. */
  prune?: string
}

const NPM: PackageManager = {
  name: 'npm',
  installAll: 'npm ci --include=dev',
  installProduction: 'npm ci --omit=dev',
  prune: 'npm prune --omit=dev --no-save'
}
const UNLOCKED_NPM: PackageManager = {
  name: 'npm',
  installAll: 'npm install --no-package-lock --include=dev',
  installProduction: 'npm install --no-package-lock --omit=dev',
  prune: 'npm prune --no-package-lock --omit=dev'
}
/** Without CI, pnpm wants to ask before it replaces node_modules. */
const PNPM: PackageManager = {
  name: 'pnpm',
  installAll: 'CI=true NODE_ENV=development pnpm install --frozen-lockfile',
  prune: 'CI=true pnpm prune --prod --ignore-scripts'
}
const YARN_1: PackageManager = {
  name: 'yarn',
  installAll: 'yarn install --frozen-lockfile --production=false',
  installProduction: 'yarn install --frozen-lockfile --production'
}
/** Yarn 2 and 3 need a plugin to leave out the development packages. */
const YARN_2: PackageManager = { name: 'yarn', installAll: 'yarn install --immutable' }
const YARN_4: PackageManager = { ...YARN_2, installProduction: 'yarn workspaces focus --all --production' }
/** The version of the lock file that Yarn 4 has introduced. */
const YARN_4_LOCK = 7
const BUN: PackageManager = { name: 'bun', installAll: 'bun install --frozen-lockfile' }

const LOCK_FILES: readonly [file: string, manager: string][] = [
  ['pnpm-lock.yaml', 'pnpm'],
  ['yarn.lock', 'yarn'],
  ['package-lock.json', 'npm'],
  ['npm-shrinkwrap.json', 'npm'],
  ['bun.lock', 'bun'],
  ['bun.lockb', 'bun']
]
const INSTALL_SCRIPTS = ['preinstall', 'install', 'postinstall', 'prepare']

function chooseYarn({ project }: NodePackage): PackageManager {
  const [, lockVersion] = /^__metadata:\n +version: (\d+)/m.exec(project.read('yarn.lock')) ?? []
  if (lockVersion === undefined) return YARN_1
  if (!/^nodeLinker: *['"]?(node-modules|pnpm)/m.test(project.read('.yarnrc.yml')))
    project.notes.add('the hosts need node_modules, so add "nodeLinker: node-modules" to .yarnrc.yml')
  return Number(lockVersion) < YARN_4_LOCK ? YARN_2 : YARN_4
}

export function choosePackageManager(node: NodePackage): PackageManager {
  const { project, manifest } = node
  const locks = LOCK_FILES.filter(([file]) => project.has(file))
  const declared = locks.find(([, name]) => manifest.packageManager?.startsWith(`${name}@`))
  const [file, name] = declared ?? locks[0] ?? []
  const [, manager, major] = /^(\w+)@(\d+)/.exec(manifest.packageManager ?? '') ?? []
  if (manager !== undefined) checkVersion(project, manager, Number(major))
  if (locks.length > 1 && declared === undefined)
    project.notes.add(`the project has several lock files, and "build" uses ${file}`)
  if ([...manifest.dependencies.values()].some((version) => version.startsWith('workspace:')))
    project.notes.add('this package is part of a workspace, which "build" does not install. Correct "build"')
  if (name === 'yarn') return chooseYarn(node)
  if (name === 'pnpm') return PNPM
  if (name === 'bun') return BUN
  return name === undefined ? UNLOCKED_NPM : NPM
}

export interface Installation {
  steps: string[]
  /** Whether the development packages are gone afterwards. */
  isPruned: boolean
}

/**
 * @param compile the steps that need all packages
 * @param keepsTools whether the hosts need development packages
 */
export function planInstallation(node: NodePackage, compile: readonly string[], keepsTools: boolean): Installation {
  if (node.packages.length + node.tools.length === 0) return { steps: [...compile], isPruned: false }
  const { installAll, installProduction, prune } = choosePackageManager(node)
  const complete = [installAll, ...compile]
  if (keepsTools || node.tools.length === 0) return { steps: complete, isPruned: false }
  // An install script usually runs a development package, such as husky.
  const hasInstallScript = INSTALL_SCRIPTS.some((name) => node.script(name) !== undefined)
  const production = hasInstallScript ? undefined : installProduction
  if (compile.length === 0 && production !== undefined) return { steps: [production], isPruned: true }
  const removal = prune ?? production
  return removal === undefined
    ? { steps: complete, isPruned: false }
    : { steps: [...complete, removal], isPruned: true }
}

export const listCompileSteps = (node: NodePackage): string[] =>
  node.script('build') === undefined ? [] : [`${choosePackageManager(node).name} run build`]

/** Describes packages that only build the static files of an application in another language. */
export function findFrontEndBuild(node: NodePackage | undefined): Findings {
  if (node === undefined) return {}
  const compile = listCompileSteps(node)
  const steps = compile.length === 0 ? [] : planInstallation(node, compile, true).steps
  return {
    guesses: guessed('package.json', { build: steps.join(' && ') }),
    notes: noteIf(
      steps.length > 0,
      'if the hosts need files of the script "build" that git ignores, add them to "include"'
    )
  }
}
