/** Defines the options of `finish` (SPEC X12). The implementation in `finish.ts` is loaded only when the command runs. */
import type { Command } from 'commander'
import { type Terminal, withAction } from './command-output.ts'
import type { Connect } from './connection.ts'
import type { FinishOptions } from './finish.ts'
import { intervalOption, waitOption } from './options.ts'
import { statementCommand } from './statement.ts'

const DESCRIPTION =
  'make a server upgrade final: every member runs its "finish" hook, and a rollback is no longer possible'

export function finishCommand(program: Command, terminal: Terminal, connect: Connect): void {
  withAction<FinishOptions>(
    statementCommand(program, 'finish', DESCRIPTION)
      .argument('[upgrade]', 'version or entry hash (default: the version that waits to be finished)')
      .option('--wait', 'wait until every member has run the hook. Exit codes: 0 done, 5 waits for you, 6 time is over')
      .addOption(waitOption().implies({ wait: true }))
      .addOption(intervalOption()),
    terminal,
    async (options, [upgrade]) => (await import('./finish.ts')).finish(connect, upgrade, options, terminal)
  )
}
