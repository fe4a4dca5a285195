/** The kinds of problems with the labels that place an application's workers (SPEC Y39). */
import { adviseOnLabel, listUnplacedWorkers } from '../applications/unplaced-workers.ts'
import { derivedKind } from './kind-definition.ts'

export const PLACEMENT_KINDS = {
  'unplaced-worker': derivedKind<{ label: string }>({
    title: 'a worker runs on no host',
    concern: 'setting',
    find: ({ status }) =>
      listUnplacedWorkers(status).map(({ label, ...subject }) => ({ subject, severity: 'poor', facts: { label } })),
    text: ({ subject, facts }) =>
      `the worker ${subject.name} runs nowhere, because no host of ${subject.object} has the label ${facts.label}`,
    remedy: ({ facts }, { status }) => adviseOnLabel(status, facts.label),
    example: { subject: { object: 'Cart', name: 'clock' }, severity: 'poor', facts: { label: 'clock=here' } }
  })
}
