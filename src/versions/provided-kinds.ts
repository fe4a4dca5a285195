/** Declares the functions that a program provides to the classes on its peer (SPEC V22). */
import type { ProvidedFunction } from './author-api.ts'

/** Declares a provided function that only reads. Rehearsals and uncommitted versions may call it, so it must change nothing. */
export function observer<Args extends any[], Result>(
  run: (...args: Args) => Result
): ProvidedFunction<Args, Awaited<Result>> {
  return { kind: 'observer', run: run as ProvidedFunction<Args, Awaited<Result>>['run'] }
}

/** Declares a provided function that has effects. Neither a failed method nor a rollback takes them back. */
export function mutator<Args extends any[], Result>(
  run: (...args: Args) => Result
): ProvidedFunction<Args, Awaited<Result>> {
  return { ...observer(run), kind: 'mutator' }
}
