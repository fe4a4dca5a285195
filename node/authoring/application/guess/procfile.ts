/** Reads a Procfile: `web` is the command, `release` is the migration, and the other processes are workers unless they are servers. */

import { basename } from 'node:path'
import { workerNameSchema } from '../../../../src/names.ts'
import { type Findings, type Framework, guessed, noteIf } from './findings.ts'
import { doubtLine } from './procfile-doubts.ts'
import type { Project } from './project.ts'
import { listCalls, renamePrograms, withPortVariable } from './shell-edits.ts'

/** A command that was copied from a web page may have these, and a shell takes them for a part of a word. */
const INVISIBLE = /(?![ \t])[\p{Cc}\s\u200b]/u

/** Returns the line of each process type. */
export function readProcesses(project: Project): Map<string, string> {
  const processes = new Map<string, string>()
  for (const [at, line] of project.read('Procfile').split('\n').entries()) {
    const [, type, command] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(line.trim()) ?? []
    const place = `line ${at + 1} of the Procfile`
    if (type === undefined) {
      if (!/^\s*(#|$)/.test(line)) project.noteUnread(place, 'it is not "type: command"')
      continue
    }
    if (processes.has(type)) project.notes.add(`${place} replaces an earlier line for ${type}`)
    if (INVISIBLE.test(command!))
      project.notes.add(`${place} has an invisible character, such as a no-break space. Retype the command of ${type}`)
    // The shell sets variables by itself, and `env` would hide the program from whatever reads the line.
    processes.set(type, command!.replace(/^env +(?=\w+=)/, ''))
  }
  return processes
}

/** Heroku runs a process only once it has been scaled up, so Procfiles also list commands that are meant to be run by hand. */
const ONE_OFF_TYPES: ReadonlySet<string> = new Set(['console', 'shell', 'rake', 'migrate', 'postdeploy'])
/** The usual names of schedulers, each copy of which would enqueue the same jobs. */
const CLOCK_TYPE = /clock|beat|cron|schedul/i

/** The programs of database servers, caches, queues and search engines, and the process types under which a script starts them. */
const SERVERS: ReadonlySet<string> = new Set(
  `redis redis-server valkey valkey-server keydb-server memcached postgres postgresql pg_ctl pgbouncer mysql.server mysqld
  mysqld_safe mariadbd mariadbd-safe mongod mongodb rabbitmq rabbitmq-server nats-server beanstalkd mosquitto elasticsearch
  opensearch solr meilisearch typesense-server minio`.split(/\s+/)
)

function runsServer(line: string): boolean {
  return (listCalls(line) ?? []).some(({ words }) => {
    const [program = '', option, script = ''] = words.map(({ text }) => text)
    const isShell = /^(ba)?sh$/.test(program) && option === '-c'
    return isShell ? runsServer(script) : SERVERS.has(basename(program))
  })
}

const isServer = (type: string, line: string): boolean => SERVERS.has(type) || runsServer(line)

function isWorker(type: string, line: string): boolean {
  if (ONE_OFF_TYPES.has(type) || isServer(type, line)) return false
  return workerNameSchema.safeParse(type).success
}

function noteProcess(type: string, line: string): string[] {
  if (isServer(type, line))
    return [
      `${type} of the Procfile runs a server, so it is no worker: a worker starts after the site, and restarts with every release. Install the server on the hosts as a service of its own (docs/tasks/servers.md), and reach it with "needs: { network: true }"`
    ]
  if (!isWorker(type, line)) return [`${type} of the Procfile was not taken as a worker: ${line}`]
  return noteIf(
    CLOCK_TYPE.test(type),
    `the worker ${type} runs on every host of the service. To run it once, write "{ command: …, label: ${type}=here }"`
  )
}

/** @param hasCommand whether the user has given the command, which replaces the web process */
export function fromProcfile(project: Project, framework: Framework, hasCommand: boolean): Findings {
  const processes = readProcesses(project)
  const lineOf = (type: string): string | undefined => {
    const written = processes.get(type)
    if (written === undefined) return undefined
    // A Procfile is written for bash, and the hosts run sh.
    const adapted = framework.forHosts(renamePrograms(written, (name) => (name === 'source' ? '.' : undefined)))
    const line = type === 'web' ? withPortVariable(project, adapted) : adapted
    const doubt = doubtLine(project, type, line, framework)
    if (doubt !== undefined) project.noteUnsure(`that ${type} of the Procfile can start, because ${doubt}`)
    return line
  }
  const command = hasCommand ? undefined : lineOf('web')
  const others = [...processes].filter(([type]) => type !== 'web' && type !== 'release')
  const workers = Object.fromEntries(
    others.filter(([type, line]) => isWorker(type, line)).map(([type]) => [type, lineOf(type)!])
  )
  return {
    guesses: guessed('Procfile', { command, workers, migrate: lineOf('release') }),
    notes: others.flatMap(([type, line]) => noteProcess(type, line))
  }
}
