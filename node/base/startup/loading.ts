/** Passes the faster loading of dependencies (`bundled-dependencies.ts`) on to child processes and threads. */
import { extname } from 'node:path'

/** The Node flags that make another process or thread load libraries as quickly as this process does. */
export const LOADING: readonly string[] = [
  '--import',
  new URL(`./bundled-dependencies${extname(import.meta.filename)}`, import.meta.url).href
]
