import { extname } from 'node:path'

/** Flags of node with which a process or thread loads libraries as quickly as this one does. */
export const LOADING: readonly string[] = [
  '--import',
  new URL(`./bundled-dependencies${extname(import.meta.filename)}`, import.meta.url).href
]
