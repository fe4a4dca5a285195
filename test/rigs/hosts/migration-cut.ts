/** `scripts/hosts --on migration`: an ARM64 machine joins, and a machine loses its power during a migration. */
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { FleetContext } from '../../../node/cli/context/context-file.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { bootArmMachine } from './arm-machine.ts'
import { requestOnce } from './single-request.ts'
import type { SshHosts } from './ssh-hosts.ts'
import { waitFor } from './unit-servers.ts'
import type { Checks } from './verdict.ts'
import type { VirtualMachine } from './virtual-machine.ts'

const ARM = { name: 'arm-1', address: '203.0.113.9' }
const GATEWAY = 'Cart@2=0.0.0.0:8080'
/** Emulated machines that share two cores may need more than the default limit. */
const REHEARSE = "rehearse: { peers: 'canaries', limit: '20m' }"
const ENTRIES = 300
const PAUSE_MS = 5_000
const MIGRATION_MS = 45_000

const classOf = (prefix: string): string => `import type { ObjectContext } from 'upstart-peer'

export default class Cart {
  static methods = { add: 'mutator', list: 'observer' } as const
  readonly context: ObjectContext<typeof Cart>
  constructor(context: Cart['context']) {
    this.context = context
  }
  add(names: string[]): void {
    for (const name of names) this.context.state.put('${prefix}' + name, name)
  }
  list(): string[] {
    return [...this.context.state.entries()].filter(([key]) => key.startsWith('${prefix}')).map(([, name]) => String(name))
  }
}
`
const FUTURE = `import type { SimulationContext } from 'upstart-peer'

export default class Future {
  static methods = { add: 'mutator', list: 'observer' } as const
  readonly context: SimulationContext
  constructor(context: SimulationContext) {
    this.context = context
  }
  add(names: string[]) {
    return this.context.delegate.add(names)
  }
  list() {
    return this.context.delegate.list()
  }
}
`
/** The migration of the peer that has the entry "slow" pauses halfway, so that the power cut hits it. */
const migrationOf = (prefix: string, pauseMs: number): string => `import type { TransformContext } from 'upstart-peer'

export default async function transform({ old, new: next }: TransformContext): Promise<void> {
  for (const [, name] of [...old.state.entries()]) {
    next.state.put('${prefix}' + String(name), name)
    if (name === 'slow') await new Promise((resolve) => setTimeout(resolve, ${pauseMs}))
  }
}
`
const upgradeOf = (version: number, more: string): string => `import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({ version: ${version}, description: 'carts', classes: { Cart: { object: './cart.ts'${more} } } })
`

async function writeFiles(directory: string, files: Record<string, string>): Promise<void> {
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(directory, name)), { recursive: true })
    await writeFile(join(directory, name), text)
  }
}

const call = (host: string, method: string, ...args: unknown[]): Promise<string> =>
  requestOnce(`http://${host}:8080/call/Cart/${method}`, args)

/** Returns a function that reads a host's status over HTTP, which is much quicker than a command on that host. */
function createStatusReader({ machines }: SshHosts): (host: string) => Promise<Status> {
  const tokens = new Map<string, string>()
  return async (host) => {
    if (!tokens.has(host)) {
      const text = await machines.find(({ address }) => address === host)!.run('upstart status --json || true')
      tokens.set(host, new URL((JSON.parse(text) as Status).http!).search)
    }
    return JSON.parse(await requestOnce(`http://${host}:7070/api/status${tokens.get(host)}`))
  }
}

async function addArmMachine(run: string, hosts: SshHosts): Promise<void> {
  const directory = join(run, ARM.name)
  const peer = join(directory, 'root/peer')
  await hosts.type('Admit an ARM64 machine', [
    `install -D -t ${peer} .upstart/root.json`,
    `upstart admit $(upstart-peer --data ${peer}/data --root ${peer}/root.json --peer-id) -o ${peer}/ticket`
  ])
  const { addresses } = await FleetContext.read(join(hosts.home, 'upstart-fleet.yaml'))
  const flags = [
    ...`--data /peer/data --root /peer/root.json --ticket /peer/ticket --group arm --service Cart --gateway ${GATEWAY}`.split(
      ' '
    ),
    ...addresses.flatMap((address) => ['--bootstrap', address])
  ]
  await bootArmMachine({ ...ARM, directory, flags, tree: join(run, 'arm-tree'), archive: join(run, 'arm.tar.gz') })
}

export async function addClass(hosts: SshHosts): Promise<void> {
  await writeFiles(join(hosts.home, 'cart/v2'), {
    'cart.ts': classOf('old/'),
    'upgrade.ts': upgradeOf(2, ', new: true')
  })
  await hosts.type('Add a class', ['upstart deploy cart', `upstart host set gateway+=${GATEWAY}`])
}

/** @param victim the first of the hosts */
export async function migrateWithPowerCut(
  directory: string,
  hosts: SshHosts,
  victim: VirtualMachine,
  checks: Checks
): Promise<void> {
  const addresses = [...hosts.machines, ARM].map(({ address }) => address)
  const [first] = addresses as [string]
  const readStatus = createStatusReader(hosts)
  // A peer that is still starting refuses the connection.
  const isServing = (host: string): Promise<boolean> =>
    readStatus(host).then(
      ({ objects }) => Object.values(objects).every(({ serving }) => serving),
      () => false
    )
  for (const { address, name } of hosts.machines)
    await waitFor(`the start of the peer on ${name}`, async () => (await isServing(address)) || delay(PAUSE_MS, false))
  await addArmMachine(directory, hosts)
  const findArm = ({ peers }: Status) => peers.find(({ labels }) => labels['cpu'] === 'aarch64')?.objects['Cart']
  await waitFor('the start of the ARM64 machine', async () =>
    delay(PAUSE_MS, findArm(await readStatus(first))?.serving === true)
  )
  await hosts.type('Give its group a roster', ['upstart roster --group arm'])

  const written = new Map(addresses.map((host) => [host, Array.from({ length: ENTRIES }, (_, at) => `entry ${at}`)]))
  written.get(first)!.push('slow')
  for (const [host, names] of written) await call(host, 'add', names)
  let isOver = false
  let failed = 0
  let wasCut = false
  const writers = [...written].map(async ([host, names]) => {
    for (let count = 0; !isOver; count += 1, await delay(PAUSE_MS))
      await call(host, 'add', [`write ${count}`]).then(
        () => names.push(`write ${count}`),
        () => failed++
      )
  })
  const strike = async (): Promise<void> => {
    while (!isOver && !wasCut)
      wasCut = await delay(PAUSE_MS, (await readStatus(first)).objects['Cart']?.phase === 'transforming')
    if (wasCut) await victim.cutPower()
  }
  await writeFiles(join(hosts.home, 'cart/v3'), {
    'cart.ts': classOf('new/'),
    'transform.ts': migrationOf('new/', MIGRATION_MS),
    'future.ts': FUTURE,
    'undo/transform.ts': migrationOf('old/', 0),
    'upgrade.ts': upgradeOf(3, `, transform: './transform.ts', past: 'subtype', future: './future.ts', ${REHEARSE}`)
  })
  // The first command may end, because it asks the operator to look after the unreachable host.
  const deploy = ['for _ in $(seq 20); do upstart deploy cart && break; sleep 30; done', 'upstart wait 3']
  const deployed = hosts.type('Migrate the class, and cut the power', deploy).finally(() => {
    isOver = true
  })
  await Promise.all([deployed, strike(), ...writers])

  const status = await readStatus(first)
  const compared = status.peers.flatMap(({ rehearsals }) => rehearsals?.['Cart']?.compared ?? [])
  checks.note(compared.length > 0, `the rehearsal has compared ${compared[0] ?? 'nothing'}`)
  checks.note(
    findArm(status)?.version === 3,
    `the ARM64 machine went from version 2 to version ${findArm(status)?.version}`
  )
  let lost = 0
  for (const [host, names] of written) {
    const stored = new Set(JSON.parse(await call(host, 'list')))
    lost += names.filter((name) => !stored.has(name)).length
  }
  const total = [...written.values()].flat().length
  checks.note(
    wasCut && lost === 0,
    `${wasCut ? 'with' : 'without'} a power cut during the migration, the class has lost ${lost} of ${total} acknowledged entries; ${failed} writes failed`
  )
}
