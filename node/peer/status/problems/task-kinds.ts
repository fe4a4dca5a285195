/** The kinds of problems with the other users of an application's data (SPEC Y40, Y41). */

import { z } from 'zod'
import { ITS_HOST, option, type RemedyCommand, type RemedyStep, step, upstart } from '../../../../src/remedy.ts'
import { peerArgument } from '../remedies/peer-remedies.ts'
import type { Status } from '../report/status.ts'
import { reportedKind } from './kind-definition.ts'
import type { Problem } from './problem.ts'

/** The name becomes an argument of a command. It is empty if the program is not known, and never the wildcard. */
const programSchema = z.string().regex(/^(?!all$)(\w[\w.-]{0,14})?$/)

export const describeProgram = (name: string | undefined): { program: string } => ({
  program: programSchema.safeParse(name).data ?? ''
})

/** Returns a step that the operator can take from their own machine. */
function overSsh(text: string, { argv, blanks }: RemedyCommand, { subject }: Problem, status: Status): RemedyStep {
  if (subject.peer === undefined) return step(text, { argv, blanks }, ITS_HOST)
  return step(text, { argv: [...argv, '--host', peerArgument(status, subject.peer)], blanks })
}

export const LITESTREAM = 'litestream'
/** The path of a database on the host changes with every release, so a restart of Litestream would not help. */
const MOVE_LITESTREAM = [
  step('stop Litestream', null, ITS_HOST),
  step('run it as a worker instead, as docs/tasks/backups.md shows')
]

export const TASK_KINDS = {
  task: reportedKind({
    title: 'the upgrade waits for a task',
    concern: 'held',
    facts: z.object({ task: z.int().min(1) }),
    text: ({ subject, facts }) =>
      `version ${subject.version} of ${subject.object} waits for task ${facts.task} of "upstart run"`,
    remedy: (problem, status) => {
      const end = upstart`tasks ${problem.subject.object ?? ''} --end ${problem.facts.task}`
      return [
        option('wait', null, step('let the task finish while the old version keeps serving')),
        option('force', 'if it is not needed', overSsh('end it', end, problem, status))
      ]
    },
    example: { subject: { object: 'Cart', version: 2 }, severity: 'poor', facts: { task: 7 } }
  }),
  'open-database': reportedKind({
    title: 'the upgrade waits for a process that has a database open',
    concern: 'held',
    facts: z.object({ program: programSchema }),
    text: ({ subject }) =>
      `version ${subject.version} of ${subject.object} waits, because it would lose the writes of another process`,
    remedy: (problem, status) => {
      const object = problem.subject.object ?? ''
      const { program } = problem.facts
      if (program === LITESTREAM) return [option('repair', null, ...MOVE_LITESTREAM)]
      const once = upstart`tasks ${object} --ignore-open`
      const always = upstart`host set ignore-open-by+=${program}`
      const search = program === '' ? [overSsh('find the process', upstart`tasks ${object}`, problem, status)] : []
      return [
        option('repair', null, ...search, step('close the database', null, ITS_HOST)),
        option('force', 'if its writes may be lost', overSsh('let this release go on', once, problem, status)),
        ...(program === ''
          ? []
          : [option('force', 'if you restart it after each release', step('ignore it for good', always))])
      ]
    },
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'poor',
      facts: { program: 'sqlite3' },
      detail: 'process 4711 (sqlite3) has cart.db open'
    }
  }),
  'ignored-litestream': reportedKind({
    title: 'Litestream is set up outside of the service',
    text: () => '"ignore-open-by" lists litestream, but a Litestream on the host stops copying at the first release',
    remedy: () => {
      const clear = step('reset that setting', upstart`host set ignore-open-by=`)
      return [option('repair', null, ...MOVE_LITESTREAM, clear)]
    },
    example: { subject: {}, severity: 'poor', facts: {} }
  }),
  'replaced-database': reportedKind({
    title: 'a process still has a replaced database open',
    facts: z.object({ program: programSchema }),
    text: ({ subject, facts }) =>
      `${facts.program || 'a process'} still uses a database of ${subject.object} that a release has replaced, so it sees no new data and its writes are lost`,
    remedy: ({ facts }) => {
      if (facts.program === LITESTREAM) return [option('repair', null, ...MOVE_LITESTREAM)]
      const move = step('run it as one of the "workers" in the service file, or with "upstart run"')
      return [option('repair', null, step('stop the process', null, ITS_HOST), move)]
    },
    example: {
      subject: { object: 'Cart' },
      severity: 'poor',
      facts: { program: 'sqlite3' },
      detail: 'process 4711 (sqlite3) has the old cart.db open'
    }
  })
}
