/** Formats guesses as a service file, with one line for each key and each worker. */

import { Document, isCollection, isMap, visit } from 'yaml'
import { type Guess, KEYS, type Key } from './findings.ts'
import type { WrittenGuess } from './stop-signals.ts'

/** The required keys, each with the comment that stands in for a missing value. */
const HINTS: Partial<Record<Key, string>> = {
  name: 'such as Shop',
  command: 'the shell line that starts the service on $PORT',
  hosts: 'write "one", or "each" to give every host its own data'
}

/** The test is commented out, because an API may have no front page and a host may lack curl. The header avoids a redirect to HTTPS. */
const SMOKE_TEST = `# Few visitors cannot show that a release works, so let the canary request a page that reads your data:
# smokeTest: curl -fsS -o /dev/null -H X-Forwarded-Proto:https $UPSTART_URL/
`

export const listMissing = (guesses: readonly Guess[]): Key[] =>
  KEYS.filter((key) => HINTS[key] !== undefined && guesses.every((one) => one.key !== key))

function formatEntry(key: string, value: unknown): string {
  const document = new Document({ [key]: value })
  // Several shell lines would be unreadable on one line.
  if (key === 'workers') return document.toString({ lineWidth: 0 })
  visit(document, (_, node) => {
    if (isCollection(node) && node !== document.contents) node.flow = true
  })
  return document.toString({ lineWidth: 0, flowCollectionPadding: isMap(document.get(key)) })
}

/** @param revert a line that is written as a comment after `migrate` */
export function formatServiceFile(guesses: readonly WrittenGuess[], revert: string | undefined): string {
  const lines = KEYS.flatMap((key) => {
    const found = guesses.find((one) => one.key === key)
    if (found === undefined) return HINTS[key] === undefined ? [] : [`${key}: # ${HINTS[key]}\n`]
    const line = formatEntry(key, found.value)
    return key === 'migrate' && revert !== undefined ? [line, `# ${formatEntry('revert', revert)}`] : [line]
  })
  return lines.join('') + SMOKE_TEST
}
