/** Gives the commands of an application the Node.js that its service file names (SPEC Y37). */
import { delimiter, dirname, isAbsolute, join, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { Application } from '../../../src/upgrade/application/application.ts'
import { isHostFault } from '../../base/os/exit.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { isExecutable } from '../../base/os/processes.ts'
import { Command } from './command.ts'
import { hostVariables, programVariables, type WithVariables } from './host-variables.ts'
import { LastLine } from './last-line.ts'
import { PATH, SYSTEM_PATH } from './process.ts'

export type NamedNode = NonNullable<Application['node']>

const VERSION_MS = 60_000

const locateNode = ({ path }: NamedNode, directory: string): string => (isAbsolute(path) ? path : join(directory, path))

/**
 * Returns a PATH in which `node` is this program. A directory with other programs moves forward only as far as that takes, or else
 * /usr/bin would hide the Python of a virtual environment, for example.
 */
export function preferNode(program: string, path: string, cwd: string): string {
  const own = dirname(program)
  const entries = path.split(delimiter)
  if (![...entries, ...SYSTEM_PATH].includes(own)) return own + delimiter + path
  const first = entries.findIndex((one) => isExecutable(resolve(cwd, one, 'node')))
  return entries.toSpliced(first < 0 ? entries.length : first, 0, own).join(delimiter)
}

/** Returns the variables with a PATH that finds that Node.js first. @param directory the application's directory */
export function putNodeFirst(
  variables: Record<string, string>,
  node: NamedNode | undefined,
  directory: string
): Record<string, string> {
  if (node === undefined) return variables
  const { PATH: given = PATH } = variables
  const path = given === PATH ? SYSTEM_PATH.join(delimiter) : given
  return { ...variables, PATH: preferNode(locateNode(node, directory), path, directory) }
}

/** Without that Node.js, PATH would silently yield another one. */
function checkHostNode(node: NamedNode | undefined): void {
  if (node === undefined || !isAbsolute(node.path) || isExecutable(node.path)) return
  throw new NotStarted(`${node.path} is missing or not executable`, {
    fix: `install Node.js ${node.version} there, or list a symlink's target in "needs.files"`
  })
}

/** @throws NotStarted if the host lacks a secret or the named Node.js */
export function checkProvisions({ application, environment }: WithVariables): void {
  checkHostNode(application?.node)
  hostVariables(environment)
}

/**
 * Returns the variables that the author has chosen for a command. The files of the release need not be installed yet.
 * @throws NotStarted if the host lacks a secret or the named Node.js
 */
export function variablesWithNode(program: WithVariables, directory: string): Record<string, string> {
  const node = program.application?.node
  checkHostNode(node)
  return putNodeFirst(programVariables(program), node, directory)
}

/**
 * Only a new release is checked. An installed one still has to start after the host's Node.js was upgraded in place, or else the
 * service would be down, and the release for the new Node.js could not be rehearsed against it.
 * @param directory has the files of the release
 * @throws Refusal Usage, which fails an upgrade before the stop, if the named Node.js does not run, or has another major version
 */
export async function checkNodeVersion(program: WithVariables, directory: string): Promise<void> {
  const node = program.application?.node
  if (node === undefined) return
  const lastLine = new LastLine()
  let version = 'no version'
  const said = (line: string, stream: 'stdout' | 'stderr'): void => {
    lastLine.add(line, stream)
    if (stream === 'stdout') version = line
  }
  const words = [locateNode(node, directory), '--version']
  const env = variablesWithNode(program, directory)
  const exit = await Command.run({ words, cwd: directory, env, said, timeoutMs: VERSION_MS })
  if (exit.code !== 0) {
    const text = lastLine.describe([node.path], exit)
    throw isHostFault(exit.cause) ? new NotStarted(text) : new Refusal('Usage', text)
  }
  if (!version.startsWith(`v${node.version}.`))
    throw new Refusal('Usage', `${node.path} reports ${version}`, {
      fix: `put Node.js ${node.version} there, or correct "node" in the service file`
    })
}
