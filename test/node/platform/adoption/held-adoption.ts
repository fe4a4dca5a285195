/**
 * `client-hold.long.test.ts` runs this script in its own network namespace, because it changes the firewall. It prints its
 * observations as JSON.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { until } from '../../../harness/fleet.ts'
import { notes } from '../../../harness/notes-service.ts'
import { Host } from './host.ts'

const rules = (): string => execFileSync('nft', ['list', 'ruleset'], { encoding: 'utf8' })
const HOLD = ['--hold', '300ms']

const host = await Host.begin('files')
try {
  const { service, writer } = host
  await writer.more()
  const adopted = await host.adopt(...service.flags, ...HOLD)
  await writer.more()
  const returned = await host.adopt('--undo', ...HOLD)
  await writer.more()
  const { failures } = writer

  const killed = await host.killedAt('--stop', 'before', [...service.flags, ...HOLD])
  await until('the rules of the killed command are gone', () => rules() === '')
  await host.adopt('--undo', ...killed)
  await writer.more()
  await writer.end()

  const idle = connect(service.port, '127.0.0.1').on('error', () => undefined)
  await once(idle, 'connect')
  const withOpen = await host.adopt(...service.flags, ...HOLD)
  idle.destroy()
  const stored = new Set(await notes(service.port))
  const lost = writer.acknowledged.filter((note) => !stored.has(note))
  console.log(JSON.stringify({ adopted, returned, failures, withOpen, lost, rules: rules() }))
} finally {
  await host.end()
}
