/** Runs the type checker and the linter for `scripts/test`. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

export interface Sources {
  types: Errors[]
  style: Errors
}

interface Errors {
  count: number
  /** The tool's output. */
  text: string
}

/** Runs a tool and counts its errors with a pattern. A non-zero exit code counts as at least one error. */
async function errorsOf(tool: string, args: string[], error: RegExp): Promise<Errors> {
  try {
    await promisify(execFile)(tool, args, { maxBuffer: 64 * 1024 * 1024 })
    return { count: 0, text: '' }
  } catch (cause) {
    const { stdout, stderr, message } = cause as Error & { stdout?: string; stderr?: string }
    const text = `${stdout ?? ''}${stderr ?? ''}` || `${message}\n`
    return { count: Math.max(1, text.match(error)?.length ?? 0), text }
  }
}

/**
 * Runs the type checker concurrently with the linter. Browser code has different types, so it is checked as
 * separate projects. The checker uses one thread, because several threads would check the same types repeatedly.
 */
export async function checkSources(): Promise<Sources> {
  const pattern = /^\S+:\d+:\d+ .*━|^\S+ (?:format|assist\S*) ━/gm
  const style = errorsOf('biome', ['check', '--colors=off', '.'], pattern)
  const types: Errors[] = []
  for (const project of ['.', 'node/peer/dashboard/page', 'examples/box-office/page'])
    types.push(
      await errorsOf('tsc', ['--noEmit', '--singleThreaded', '--pretty', 'false', '-p', project], /error TS\d+/g)
    )
  return { types, style: await style }
}

export const UNCHECKED: Sources = { types: [], style: { count: 0, text: '' } }
