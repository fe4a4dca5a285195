/** Services of several kinds on one Debian host, which a peer there adopts, upgrades and gives back (SPEC Z). */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

export interface AdoptedService {
  /** Its class. */
  name: string
  port: number
  /** Arguments of the program after port, directory and address. */
  kind: 'threads' | 'forking'
  /** Commands that make its data. */
  data: string[]
  /** Units of systemd, by name. `START` stands for the command. */
  units: Readonly<Record<string, string>>
  /** What an operator gives to `--unit`. */
  unit: string
  /** A unit that requires it. */
  dependent?: string
  /** Commands that enable it; the unit files are in its directory. */
  enable: string[]
}

const FILES = 5_000
const PROGRAM = '/srv/notes.py'
const installed = (name: string) => [
  `install -m 0644 /srv/${name}/units/* /etc/systemd/system/`,
  'systemctl daemon-reload'
]

export const SERVICES: readonly AdoptedService[] = [
  {
    name: 'Ledger',
    port: 8001,
    kind: 'threads',
    data: [`python3 -c 'import sqlite3; sqlite3.connect("notes.sqlite").execute("CREATE TABLE notes (text TEXT)")'`],
    // A linked unit, which "systemctl disable" would remove.
    units: {
      'ledger.service': `[Service]\nUser=notes\nExecStart=START\nRestart=always\n[Install]\nWantedBy=multi-user.target\n`
    },
    unit: 'ledger',
    enable: ['systemctl enable --now /srv/Ledger/units/ledger.service']
  },
  {
    name: 'Files',
    port: 8002,
    kind: 'threads',
    data: ['mkdir notes', `for n in $(seq -f %06g 0 ${FILES - 1}); do echo -n "old $n" > notes/$n; done`],
    // Another unit wants it, so that nothing says that it is enabled.
    units: {
      'files.service': `[Service]\nUser=notes\nExecStart=START\nRestart=always\nRestartSec=100ms\n`,
      'files-user.service': `[Unit]\nRequires=files.service\nAfter=files.service\n[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n`
    },
    unit: 'files.service',
    dependent: 'files-user',
    enable: [...installed('Files'), 'systemctl enable --now files-user']
  },
  {
    name: 'Forking',
    port: 8003,
    kind: 'forking',
    data: ['mkdir notes'],
    units: {
      'forking.service': `[Service]\nType=forking\nUser=notes\nRuntimeDirectory=forking\nPIDFile=/run/forking/pid\nExecStart=sh -c 'START & echo $$! > /run/forking/pid'\n[Install]\nWantedBy=multi-user.target\nAlias=shop-forking.service\n`
    },
    unit: 'shop-forking',
    enable: [...installed('Forking'), 'systemctl enable --now forking']
  },
  {
    name: 'Activated',
    port: 80,
    kind: 'threads',
    data: ['mkdir notes'],
    units: {
      'activated.socket': `[Socket]\nListenStream=80\n[Install]\nWantedBy=sockets.target\n`,
      'activated.service': `[Service]\nUser=notes\nExecStart=START\n`
    },
    unit: 'activated',
    enable: [...installed('Activated'), 'systemctl enable --now activated.socket']
  }
]

/** Writes the files of a service below /srv on a disk. @returns the commands that start it there */
export async function installService(disk: string, service: AdoptedService): Promise<string[]> {
  const { name, port, kind, data, units, enable } = service
  const directory = `/srv/${name}`
  const start = `/usr/bin/python3 ${PROGRAM} ${port} ${directory}/data 0.0.0.0 ${kind}`
  await mkdir(join(disk, directory, 'units'), { recursive: true })
  for (const [unit, text] of Object.entries(units))
    await writeFile(join(disk, directory, 'units', unit), text.replace('START', start))
  return [
    `mkdir ${directory}/data`,
    `cd ${directory}/data`,
    ...data,
    `chown -R notes ${directory}/data`,
    'cd',
    ...enable
  ]
}

/** A program that takes its socket from systemd gets it here by the way that docs/tasks/programs.md names. */
const activation = (units: AdoptedService['units']): string =>
  Object.keys(units).some((name) => name.endsWith('.socket'))
    ? 'systemd-socket-activate --setenv=RELEASE --listen=127.0.0.1:$PORT '
    : ''

/** An upgrade with all of them, whose answers name its version. */
export function sourceOf(version: number, api: string): string {
  const classes = SERVICES.map(
    ({ name, port, kind, units }) => `    ${name}: {
      object: {
        command: ['sh', '-c', 'RELEASE=${version} exec ${activation(units)}python3 notes.py $PORT $UPSTART_STATE 127.0.0.1 ${kind}'],
        files: ['./notes.py'],
        listen: ${port},
        http: true
      },
      ${version === 1 ? '' : "past: 'subtype',\n      "}schedule: { when: immediately(), constraints: [] }
    }`
  )
  return `import { defineUpgrade, immediately } from '${api}'

export default defineUpgrade({
  version: ${version},
  description: 'services of one host',
  classes: {
${classes.join(',\n')}
  }
})
`
}
