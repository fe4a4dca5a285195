/** Finds out where a Flask project keeps a SQLite file, whose path is often not relative to the working directory. */
import { dirname, isAbsolute, join } from 'node:path'
import { listSources } from './file-search.ts'
import type { Locate } from './findings.ts'
import type { Project } from './project.ts'
import type { PythonPackages } from './python-packages.ts'

/** Flask puts the directory next to the module or the top-level package that creates the application. */
function findInstance(project: Project, module: string): string {
  let directory = dirname(module)
  while (directory !== '.' && project.has(join(directory, '__init__.py'))) directory = dirname(directory)
  return join(directory, 'instance')
}

/** Whether a path is all that follows the scheme of a URL, directly or through a constant. */
function isWholeUrl(code: string, before: string): boolean {
  const [, constant] = /^\s*(\w+)\s*=\s*['"]$/.exec(before) ?? []
  if (constant === undefined) return before.endsWith('sqlite:///')
  return new RegExp(String.raw`sqlite:///(\{|['"]\s*\+\s*)${constant}\b`).test(code)
}

export function locateFlaskFiles(project: Project, packages: PythonPackages): Locate {
  const extension = packages.get('flask-sqlalchemy')
  return (path, code, before) => {
    const isJoined = /\binstance_path\b/.test(before)
    const isOfExtension = /\bSQLALCHEMY_(DATABASE_URI|BINDS)\b/.test(code) && isWholeUrl(code, before)
    if (isAbsolute(path) || !(isJoined || isOfExtension)) return undefined
    const module = listSources(project).find((file) => /\bFlask\(/.test(project.readCode(file)))
    if (module === undefined && extension === undefined) return undefined
    // Before version 3, the extension resolved a path against the directory of that module.
    const isOld = !isJoined && (extension?.major ?? 3) < 3
    const found = join(isOld ? dirname(module ?? '.') : findInstance(project, module ?? '.'), path)
    if (module === undefined || /\binstance_path\s*=/.test(project.readCode(module)))
      project.noteUnsure(`that Flask keeps the database at ${found}. Run the application once, and correct "data"`)
    return found
  }
}
