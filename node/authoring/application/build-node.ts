/** Chooses the Node.js of the build. A native package works only on the major version for which it was built. */
import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { homedir } from 'node:os'
import { delimiter, dirname, join, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { isExecutable } from '../../base/os/processes.ts'
import { preferNode } from '../../library/program/named-node.ts'
import type { ServiceFile } from './service-file.ts'

const VERSION_MS = 20_000

/** @param cwd the application's directory, by which the launcher of a version manager chooses a version */
function hasMajor(program: string, major: number, cwd: string): boolean {
  const { status, stdout } = spawnSync(program, ['--version'], { cwd, encoding: 'utf8', timeout: VERSION_MS })
  return status === 0 && stdout.startsWith(`v${major}.`)
}

/** Returns the value of PATH. @throws Refusal if this machine lacks the major version that the service file names */
export function chooseBuildPath({ settings: { node }, directory, placeOf }: ServiceFile): string {
  const { PATH = '', NVM_DIR = join(homedir(), '.nvm') } = process.env
  if (node === undefined) return dirname(process.execPath) + delimiter + PATH
  const inPath = PATH.split(delimiter).map((one) => resolve(one, 'node'))
  // With an older Node.js, "nvm use" would keep this command itself from starting.
  const ofNvm = globSync(`versions/node/v${node.version}.*/bin/node`, { cwd: NVM_DIR }).map((one) => join(NVM_DIR, one))
  // The named program comes last, because the build may replace one that is in the release.
  const candidates = [...inPath, ...ofNvm, process.execPath, resolve(directory, node.path)]
  const found = candidates.filter(isExecutable).find((one) => hasMajor(one, node.version, directory))
  if (found !== undefined) return preferNode(found, PATH, directory)
  const problem = `${placeOf('node')}: nothing was built, because "build" needs Node.js ${node.version}, which was not found on this machine`
  throw new Refusal('Usage', problem, { fix: 'install it with nvm, or add its directory to the end of PATH' })
}
