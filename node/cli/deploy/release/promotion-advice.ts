/** Adapts advice to a promotion, which ships the release of another fleet, and never the checkout (SPEC U43). */
import { type Remedy, type RemedyStep, step } from '../../../../src/remedy.ts'

/** `--canary` tries the same contents on another host. */
const shipsCheckout = ({ command }: RemedyStep): boolean =>
  command?.argv[1] === 'deploy' && !command.argv.includes('--canary')

/**
 * Leads each correction through the other fleet, because `deploy --from` alone would promote the same release again.
 * @param retest the steps that deploy the checkout to the other fleet, and that promote it. It is undefined for a plain deployment.
 */
export function routeCorrections(remedy: Remedy, retest: readonly RemedyStep[] | undefined): Remedy {
  if (retest === undefined) return remedy
  const [stage, promote] = retest as [RemedyStep, RemedyStep]
  // The original command has the flags that this fleet needs, and gets its `--from` when it is printed.
  const route = ({ text, command }: RemedyStep): RemedyStep[] => [
    step(`${text}, first to the other fleet`, stage.command),
    step(promote.text, command)
  ]
  return remedy.map((one) => ({
    ...one,
    steps: one.steps.flatMap((each) => (shipsCheckout(each) ? route(each) : each))
  }))
}
