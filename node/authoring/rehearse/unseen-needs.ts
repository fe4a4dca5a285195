/** Uses the error output of sandboxed code to guess which files or network access the code was missing (SPEC Q20). */
import { existsSync } from 'node:fs'
import { filePathSchema, listNeeds, NETWORK, type Needs } from '../../../src/upgrade/permissions.ts'

/** Matches the errors that various languages print when there is no network. */
const NO_NETWORK =
  /\b(EAI_AGAIN|ENETUNREACH|ENOTFOUND)\b|Temporary failure in name resolution|Network is unreachable|No address associated/
/** Matches errors about a missing or unreadable file. PATH extracts the file's path from them. */
const NO_FILE = /ENOENT|EACCES|No such file|FileNotFound|not found|cannot open|Permission denied/i
const PATH = /(?:^|[\s'"`(:=])(\/[^\s'"`():,;]+)/g
/** Sandboxed processes have their own private versions of these directories. */
const PRIVATE = /^\/(tmp|proc|dev|sys)(\/|$)/

/** Returns the undeclared needs in the syntax of `--allow`. Files are included only if they exist on this host. */
export function unseenBy(said: readonly string[], needs: Needs | undefined): string[] {
  const lines = said.filter((line) => NO_FILE.test(line))
  const paths = lines.flatMap((line) => [...line.matchAll(PATH)].map(([, path]) => path!.replace(/\.$/, '')))
  const files = paths.filter(
    (path) => filePathSchema.safeParse(path).success && !PRIVATE.test(path) && existsSync(path)
  )
  const network = said.some((line) => NO_NETWORK.test(line)) ? [NETWORK] : []
  const known = new Set(listNeeds(needs))
  return [...new Set([...network, ...files])].filter((one) => !known.has(one))
}

/** Returns the source text of a class's `needs` field, with the missing needs added. */
export function needsText(lacking: readonly string[], needs: Needs | undefined): string {
  const all = [...listNeeds(needs), ...lacking]
  const files = all.filter((one) => one !== NETWORK).map((path) => `'${path}'`)
  return `{ ${[...(all.includes(NETWORK) ? ['network: true'] : []), ...(files.length > 0 ? [`files: [${files.join(', ')}]`] : [])].join(', ')} }`
}
