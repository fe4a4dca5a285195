/** The steps of the running schedule: which are done, which is current, and when the next one is due. */
import { describeDue } from '../../operator/service-summary.ts'
import type { Status } from '../../operator/status.ts'
import { Card, sentence } from './parts.tsx'

const STATES = { done: 'Done', now: 'In progress', halted: 'Halted', next: 'Not started' }

export function Steps({ status, object, now }: { status: Status; object: string; now: number }) {
  const rollout = status.rollouts?.find((one) => one.object === object)
  if (rollout === undefined) return null
  const { className, version, steps } = rollout
  const canaries = status.canaries?.find((one) => one.object === object && one.version === version)
  return (
    <Card id="steps" title={`Steps to version ${version}`} note={`of ${className}, according to its schedule`}>
      <ol class="steps">
        {steps.map((step, at) => {
          const { text, state, peers, reason } = step
          const detail = describeDue(step, now) ?? reason
          return (
            <li key={at} class={state} aria-current={state === 'now' || state === 'halted' ? 'step' : undefined}>
              <span class="state">
                {at + 1}. {STATES[state]}
              </span>
              <p>{sentence(text)}</p>
              {peers !== null && (
                <p class="quiet">
                  <progress value={peers.run} max={Math.max(1, peers.known)} aria-label={text} />
                  {peers.run.toLocaleString('en')} of {peers.known.toLocaleString('en')} run it
                </p>
              )}
              {detail !== '' && <p class="reason">{sentence(detail)}</p>}
            </li>
          )
        })}
      </ol>
      {canaries !== undefined && <p class="served">{sentence(canaries.text)}.</p>}
    </Card>
  )
}
