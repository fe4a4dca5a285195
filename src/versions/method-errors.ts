/** The errors for a call of a method that does not exist, or that the caller cannot call while it holds a lock. */
import { didYouMean } from '../did-you-mean.ts'
import { CallError } from '../errors.ts'
import type { Interface } from '../upgrade/manifest.ts'
import { listOwnMethods } from './form-methods.ts'

/** @param title the class and its version */
export function noSuchMethod(title: string, method: string, { methods }: Interface): CallError {
  const known = listOwnMethods(methods)
  const text = `${title} has no method ${method}; it has: ${known.join(', ')}${didYouMean(method, known)}`
  return new CallError('NoSuchMethod', text)
}

/** @param title the called class and its version */
export const wouldBlock = (title: string, method: string): CallError =>
  new CallError(
    'WouldBlock',
    `${title}.${method} is not concurrent and the caller holds an object's lock; declare the calling method with "concurrent: true" in "static methods", so that it takes no lock`
  )
