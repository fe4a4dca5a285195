/** Defines `run` and `tasks` (SPEC Y40). Each implementation is loaded only when its command runs. */

import { type Command, Option } from 'commander'
import { defineCommand } from '../../command.ts'
import { dataOption, wholeNumber } from '../../options.ts'
import type { HostOptions } from './task-host.ts'
import type { TasksOptions } from './tasks.ts'

const APPLICATION = 'name of the application (default: the one in upstart-service.yaml, or the only one)'

const withApplicationHost = (command: Command, about: string): Command =>
  command.option('--host <name>', `host from the context file; ${about}`).addOption(dataOption())

export const runCommand = defineCommand<HostOptions>({
  name: 'run',
  summary: 'run a console or a task in an application',
  description:
    "run a command with an application's code, data, variables, secrets and sandbox, over ssh or on this host. It gets the terminal or the pipes, and its exit code is passed on. Releases wait for it",
  examples: {
    'run -- python3 manage.py createsuperuser': 'run a command in the terminal',
    'run Desk --host web-1 -- sqlite3 db.sqlite3 .dump': 'print the database of one host'
  },
  answer: {
    service: '',
    version: 'the version in which the command ran',
    task: 'the number of the task on its host',
    exitCode: "the command's exit code; its output goes to stderr",
    'endedBecause?': 'why the peer has ended the task'
  },
  options: (command) =>
    withApplicationHost(command, 'it is needed only if the hosts have separate data')
      .argument('[service]', APPLICATION)
      .argument('[command...]', 'the command, after "--"'),
  run: async (options, args, invocation, command) =>
    (await import('./run.ts')).run(args, options, invocation, command.getOptionValueSource('data'))
})

export const tasksCommand = defineCommand<TasksOptions>({
  name: 'tasks',
  summary: 'list or end what a release waits for',
  description: 'list the tasks of "upstart run", and the other processes whose open databases hold a release back',
  examples: { 'tasks Desk --host web-1 --end 7': 'end a console that somebody has left open' },
  answer: {
    service: '',
    tasks: '`number`, `version`, `program`, `since`, and `host` if there are several',
    holders: '`database`, `host` likewise, and `pid` and `name` if the peer can see the process',
    'hasEnded?': 'whether the task of `--end` was still running',
    'notes?': 'the hosts that could not be asked'
  },
  options: (command) =>
    withApplicationHost(command, 'without it, all hosts of the application are asked')
      .argument('[service]', APPLICATION)
      .option('--end <number>', 'end this task, with SIGTERM and then SIGKILL', wholeNumber)
      .addOption(
        new Option(
          '--ignore-open',
          'let the waiting release go on although other processes have a database open; their later writes are lost'
        ).conflicts('end')
      )
      .addOption(new Option('--relay', 'connect stdin and stdout to the peer').hideHelp()),
  run: async (options, [service], invocation, command) =>
    (await import('./tasks.ts')).tasks(service, options, invocation, command.getOptionValueSource('data'))
})
