/** Guesses the service file of a project that a test describes, and reads the result as `deploy` would. */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Values } from '../../../../../node/authoring/application/guess/findings.ts'
import { guessService } from '../../../../../node/authoring/application/guess/service-guess.ts'
import { parseServiceFile } from '../../../../../node/authoring/application/service-file.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'

export type Files = Record<string, string | Uint8Array>

export function inProject<Result>(files: Files, use: (app: Repository) => Result): Result {
  const top = mkdtempSync(join(tmpdir(), 'upstart-guess-'))
  try {
    return use(new Repository(join(top, 'help-desk')).write(files))
  } finally {
    removeDirectory(top)
  }
}

export function guessIn({ directory }: Repository, given: Values = {}) {
  const { text, notes, missing } = guessService(directory, { hosts: 'one', ...given })
  const parse = (written: string) =>
    parseServiceFile('file', Buffer.from(written.replace(/^command: #/m, 'command: open #'))).settings
  return {
    ...parse(text),
    text,
    notes: notes.join('\n'),
    missing,
    reverse: parse(text.replace('# revert', 'revert')).revert
  }
}

export const guess = (files: Files, given: Values = {}) => inProject(files, (app) => guessIn(app, given))
