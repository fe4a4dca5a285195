/** Runs the named checks in the project that `install.ts` has made. `scripts/helia` starts it in a network namespace. */
import { cpSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { ROOT } from '../../scripts/package-sources.ts'
import { checkExample } from './example.ts'
import { PROJECT } from './project.ts'
import { upgradeMail } from './upgrade.ts'

const CHECKS: Record<string, () => Promise<string>> = {
  example: checkExample,
  open: () => upgradeMail(false),
  private: () => upgradeMail(true)
}

if (Object.keys(networkInterfaces()).join() !== 'lo') {
  console.error('this rig runs only in a network namespace that has nothing but loopback; start it with scripts/helia')
  process.exit(2)
}
const chosen = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(CHECKS)
if (!chosen.every((name) => Object.hasOwn(CHECKS, name))) {
  console.error(`usage: scripts/helia [CHECK …]; checks: ${Object.keys(CHECKS).join(', ')}`)
  process.exit(2)
}

cpSync(join(import.meta.dirname, 'project'), PROJECT, { recursive: true })
for (const example of ['libp2p', 'mail'])
  cpSync(join(ROOT, 'examples', example), join(PROJECT, example), { recursive: true })
for (const name of chosen) console.log(`${name}: ${await CHECKS[name]!()}`)
