/** The key `longPolls` of an application, which names the paths whose requests wait for news (SPEC Y56). */
import { z } from 'zod'

const MAX_PATHS = 16
const ADVICE = 'write a path without a query, such as /poll; "*" stands for one segment, as in /rooms/*/poll'

const pathSchema = z
  .string(`this is not a path; ${ADVICE}`)
  .max(200)
  .regex(/^(?=\/)(\/(\*|[\w.~%!$&'()+,;=:@-]+))*\/?$/, `this is not a path; ${ADVICE}`)
  // Routers write a parameter as `:id`. The bundle gets `*` instead, which is the only form that peers read.
  .overwrite((path) => path.replaceAll(/(?<=\/):[^/]+/g, '*'))

export const longPollsSchema = z
  .array(pathSchema, 'expected a list of paths; write it as in [/poll]')
  .max(MAX_PATHS, `there are too many paths; list at most ${MAX_PATHS}`)

const splitPath = (path: string): string[] => path.replace(/\/$/, '').split('/')

/** Whether a request is for one of the paths. Its query and a trailing slash make no difference. */
export function isLongPoll(paths: readonly string[] | undefined, target: string): boolean {
  if (paths === undefined) return false
  const segments = splitPath(target.split('?', 1)[0]!)
  const matches = (pattern: string[]): boolean =>
    pattern.length === segments.length && pattern.every((one, at) => one === '*' || one === segments[at])
  return paths.map(splitPath).some(matches)
}
