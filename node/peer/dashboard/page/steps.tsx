/**
 * The steps of the running schedule: which are done, which is current, and when the next one is due. The reason for a halt is in
 * the headline, and the reasons for waits are in the table of peers.
 */
import { describeDue } from '../../status/report/service-summary.ts'
import type { Status } from '../../status/report/status.ts'
import { Card, sentence } from './parts.tsx'

const STATES = { done: 'Done', now: 'In progress', halted: 'Halted', next: 'Not started' }

export function Steps({ status, object, now }: { status: Status; object: string; now: number }) {
  const rollout = status.rollouts.find((one) => one.object === object)
  if (rollout === undefined) return null
  const { className, version, steps } = rollout
  const canaries = status.canaries.find((one) => one.object === object && one.version === version)
  return (
    <Card
      id="steps"
      title={`Steps to version ${version}`}
      note={`of ${className}${canaries === undefined ? '' : `; ${canaries.text}`}`}
    >
      <ol class="steps">
        {steps.map((step, at) => {
          const { state, peers, title, constraints } = step
          const due = describeDue(step, now)
          return (
            <li key={at} class={state} aria-current={state === 'now' || state === 'halted' ? 'step' : undefined}>
              <span class="state">
                {at + 1}. {STATES[state]}
              </span>
              <p>{sentence(title)}</p>
              {peers !== null && (
                <p class="quiet">
                  {peers.run.toLocaleString('en')} of {peers.known.toLocaleString('en')} run it
                  {constraints.map((constraint) => ` · ${constraint}`)}
                </p>
              )}
              {due !== undefined && <p class="reason">{sentence(due)}</p>}
            </li>
          )
        })}
      </ol>
    </Card>
  )
}
