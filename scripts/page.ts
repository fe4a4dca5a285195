/** Builds the dashboard into a directory of the published package. A checkout builds it on the first request instead. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildPage } from '../node/peer/dashboard/page-files.ts'

const [directory = ''] = process.argv.slice(2)
mkdirSync(directory, { recursive: true })
for (const [name, contents] of await buildPage()) writeFileSync(join(directory, name), contents)
