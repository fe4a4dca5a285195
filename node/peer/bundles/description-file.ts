/** Reads the description of an application from an unpacked bundle (SPEC Y34). */
import { readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import {
  DESCRIPTION_FILE,
  findWrittenDescription,
  type WrittenDescription
} from '../../../src/upgrade/application/application-description.ts'

/**
 * Returns undefined if the module does not belong to an application, or if release 0.5.0 packed it.
 * @param module the absolute path of a module
 * @throws Refusal Malformed
 */
export function readDescription(module: string): WrittenDescription | undefined {
  const text = unlessMissing(() => readFileSync(join(dirname(module), DESCRIPTION_FILE), 'utf8'), undefined)
  return text === undefined ? undefined : findWrittenDescription(text, basename(module))
}
