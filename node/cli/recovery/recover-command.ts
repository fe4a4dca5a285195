/** Defines `recover` (SPEC L57). Its implementation is loaded only when it runs. */
import { Option } from 'commander'
import { defineCommand } from '../command.ts'
import { collect, waitOption, wholeNumber, withFleet, withSigning } from '../options.ts'
import type { RecoverOptions } from './recover.ts'

export const recoverCommand = defineCommand<RecoverOptions>({
  name: 'recover',
  heartbeat: 'without JSON',
  summary: 'bring back data that a release has damaged, and keep later writes',
  description:
    'list the earlier states that a host keeps of a service, with what the present lacks of each, or put rows, values, entries or files back. Looking needs the operator keys or the release keys, and everything else the release keys. Exit codes: 0 done, 1 failed, 5 some of the selected data is left, 6 time is over',
  examples: {
    'recover Notes --host web-1': 'list the earlier states, and what the present lacks of each',
    "recover Notes --host web-1 --from 7 --only 'notes text'": 'show what would return to one column, and ask',
    'recover Notes --host web-1 --from 7 --out earlier': 'download the data of version 7'
  },
  answer: {
    object: 'name of the service',
    peer: '',
    'states?':
      'the earlier states, each with `name`, `from`, `version`, `stoppedAt`, `until`, and `lacks` or the `failure` to compare it',
    'outcome?': '`done`, `nothing to do`, `waits for you` or `time is over`',
    'lacks?':
      'for each `item`, the numbers that are `missing`, `blanked`, `differing` and `returned`, and those that are left as `edited`, `doubtful` or `forbidden`',
    'hash?': '',
    'path?': '',
    'files?': 'number of downloaded files',
    'notes?': '',
    'remedy?': ''
  },
  role: 'release',
  options: (command) =>
    withSigning(withFleet(command))
      .argument('<service>', 'name of the service')
      .option('--host <name>', 'the host, by its name or the end of its id (default: the only one)')
      .option('--from <state>', 'the earlier state, by the version that wrote it or by its name')
      .option(
        '--only <item>',
        "put back this table, key prefix, file or directory, or only a column or field of it, as in 'notes text' (repeatable)",
        collect
      )
      .addOption(
        new Option(
          '--damaged-by <version>',
          "also replace what this version's migration has changed, unless it was edited since"
        )
          .argParser(wholeNumber)
          .conflicts(['overwrite', 'unchangedSince'])
      )
      .option('--overwrite', 'also replace values and files that differ, including their later edits')
      .option('--unchanged-since <state>', 'leave whatever has changed since this later state was replaced')
      .addOption(
        new Option(
          '--ids <answer>',
          'whether the last numbered rows or entries, if they differ, are the same ones, or later ones that have reused the ids'
        ).choices(['same', 'reused'])
      )
      .option(
        '--renamed <old=new>',
        "an item has another name now, as in 'notes text=body', notes=memos or uploads/=files/ (repeatable)",
        collect
      )
      .addOption(
        new Option(
          '--migrations <which>',
          'for a class, the migrations in between through which the earlier data passes; needed if one is hand-written'
        ).choices(['all', 'forms', 'none'])
      )
      .option('--out <directory>', 'download the earlier state into this new directory instead')
      .option('--yes', 'do not ask for a confirmation')
      .addOption(waitOption('30m', 'maximum time to wait for the recovery')),
  run: async (options, [name], invocation) => (await import('./recover.ts')).recover(invocation, name!, options)
})
