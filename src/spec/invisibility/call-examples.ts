/** Matches the `examples` of `upgrade.ts` with the methods that they are meant for. */
import type { Value } from '../../versions/author-api.ts'
import type { Finding } from './findings.ts'
import type { ChainSetup } from './paired-histories.ts'
import { misfitOfCall } from './value-types.ts'

/** Reports each example that no version of its method accepts, because the check would otherwise skip it silently. */
export function listUnusedExamples({ versions, target, known }: ChainSetup): Finding[] {
  const methods = versions.slice(0, target + 1).flatMap((one) => one.methods)
  const describe = (name: string, args: readonly Value[]): string | undefined => {
    const misfits = methods.filter((one) => one.name === name).map((one) => misfitOfCall(args, one))
    if (misfits.length === 0) return 'no version that the check runs has this method'
    return misfits.includes(undefined) ? undefined : misfits.at(-1)
  }
  return Object.entries(known.calls ?? {}).flatMap(([name, examples]) =>
    examples.flatMap((args, at): Finding[] => {
      const problem = describe(name, args)
      if (problem === undefined) return []
      const text = `example ${at + 1} of ${name} is not used, because ${problem}`
      const fix = 'Correct it under "examples" in upgrade.ts. Each example is the list of the arguments of one call.'
      return [{ severity: 'warning', rule: 'example', text, history: [], fix, declare: [] }]
    })
  )
}
