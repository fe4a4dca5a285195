/**
 * Recognizes a directory that holds only somebody else's program, as a binary or as one npm package. Its files do not tell how it
 * gets its port and its data directory, so that is left to the user.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { type Findings, guessed } from './findings.ts'
import type { NodePackage } from './node-package.ts'
import type { Project } from './project.ts'

function listPackagePrograms(node: NodePackage): string[] {
  if (node.packages.length !== 1) return []
  const own = [...node.programs].filter(([, name]) => name === node.packages[0])
  return own.map(([program]) => `node_modules/.bin/${program}`)
}

function listExecutables(project: Project): string[] {
  const isExecutable = (path: string): boolean => (statSync(join(project.directory, path)).mode & 0o100) !== 0
  return project.list('{,bin/}*').filter(isExecutable)
}

export function findVendorProgram(
  project: Project,
  node: NodePackage | undefined,
  command: string | undefined
): Findings {
  const programs = node === undefined ? listExecutables(project) : listPackagePrograms(node)
  if (programs.length !== 1) return {}
  const [program] = programs as [string]
  if (command !== undefined && command !== program) return {}
  const isIgnored = node === undefined && project.isIgnored(program)
  return {
    guesses: guessed('.gitignore', { include: isIgnored ? [program] : [] }),
    notes: [
      `the program seems to be ./${program}, whose options are not known. In "command" or "variables", tell it to listen on $PORT and to keep its files in a directory that "data" lists. It needs no "migrate" if it migrates when it starts`
    ]
  }
}
