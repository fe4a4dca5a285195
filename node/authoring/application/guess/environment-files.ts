/** Reads a project's .env files, which are never shipped. Only the path of a database is ever copied from them. */
import { parseEnv } from 'node:util'
import { type Findings, noteIf, type Values } from './findings.ts'
import type { Project } from './project.ts'

/** The files that apply in production, with the one that takes precedence first. */
const FILES = ['.env.production.local', '.env.production', '.env.local', '.env']
const TEMPLATES = ['.env.example', '.env.sample']

export function findVariable(project: Project, name: string): string | undefined {
  return [...FILES, ...TEMPLATES].map((file) => parseEnv(project.read(file))[name]).find((value) => value)
}

/** Returns the value that takes precedence for each variable. It may be a secret, so it must never be printed. */
export function listValues(project: Project): string[] {
  const files = [...FILES, ...TEMPLATES].map((file) => parseEnv(project.read(file)))
  return Object.values(Object.assign({}, ...files.toReversed()))
}

/** Lists the variables that production would get from these files. */
export const listNames = (project: Project): string[] =>
  FILES.flatMap((file) => Object.keys(parseEnv(project.read(file))))

export function noteEnvironmentFiles(project: Project, { variables = {}, secrets }: Values): Findings {
  const provided = ['PORT', ...Object.keys(variables), ...(secrets?.names ?? [])]
  const notes = FILES.flatMap((file) => {
    const names = Object.keys(parseEnv(project.read(file))).filter((name) => !provided.includes(name))
    const note = `${file} is never shipped. Give the hosts what they need of it with "variables" or "secrets": ${names.join(', ')}`
    return noteIf(names.length > 0, note)
  })
  return { notes }
}
