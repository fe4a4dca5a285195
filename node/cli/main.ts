/** The entry point of the `upstart` command (SPEC C). It loads `command-line.ts` in the fastest available way. */

type Program = typeof import('./command-line.ts')

/** The word after these flags is their value. */
const FLAG_WITH_VALUE =
  /^--(for|settle|peer|root|context|sign|sign-with|as|ticket|identity|migrate-on|migrate-without|canary|from)$/

/**
 * Whether this is certainly `deploy` for the service file of this directory. Such a release loads the most modules, and unlike
 * other commands it imports none of an author's, which a prebuilt file cannot do.
 */
function isPlainRelease([command, ...others]: readonly string[]): boolean {
  const mayNameService = (word: string, at: number): boolean =>
    word.startsWith('-') ? /^--(service|class)/.test(word) : !FLAG_WITH_VALUE.test(others[at - 1] ?? '')
  const { existsSync } = process.getBuiltinModule('node:fs')
  return command === 'deploy' && !others.some(mayNameService) && existsSync('upstart-service.yaml')
}

const args = process.argv.slice(2)
const prebuilt = isPlainRelease(args)
  ? (await import('../base/startup/prebuilt-programs.ts')).loadPrebuilt<Program>('command')
  : undefined
const { runAsProcess } = prebuilt?.program ?? (await import('./command-line.ts'))
process.exitCode = await runAsProcess(args)
prebuilt?.saveCompiled(process.exitCode === 0)
