/**
 * Hosts that are directories. A stand-in for `ssh` runs the real scripts in a local shell, after it has moved their paths into the
 * host's directory. `scripts/hosts` uses real hosts.
 */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const PACKAGE = 'opt/current/lib/node_modules/upstart-peer'
const PARSER = new URL('../../../../node/library/program/host-variables.ts', import.meta.url)

const programsIn = (directory: string): Record<string, string> => ({
  ssh: `while [ "$1" != -- ]; do shift; done
export HOST=${directory}/$2
[ -d "$HOST" ] || { echo 'No route to host' >&2; exit 255; }
read -r _ && read -r code
{ echo "$code" | base64 -d; echo; } >> ${directory}/commands
moves="s#/etc/upstart-peer#$HOST/etc#g; s#/opt/upstart-peer#$HOST/opt#g; s#/usr/local/bin#${directory}/bin#g"
moves="$moves; s#/etc/systemd/system#$HOST/units#g; s#/run/upstart-peer#$HOST/run#g"
exec sh -c "$(echo "$code" | base64 -d | sed "$moves")"`,
  runuser: 'shift 3; exec "$@"',
  systemctl: '',
  chown: '',
  useradd: '',
  'upstart-peer': 'if [ "$3" = --peer-id ]; then cat "$HOST/id"; else cat "$2"; fi'
})

export class StandInHosts {
  readonly #directory: string
  readonly #path = process.env['PATH']

  constructor(directory: string) {
    this.#directory = directory
    for (const [name, script] of Object.entries(programsIn(directory)))
      this.#write(`bin/${name}`, `#!/bin/sh\necho "${name} $*" >> ${directory}/commands\n${script}\n`, 0o755)
    process.env['PATH'] = `${join(directory, 'bin')}:${this.#path}`
  }

  #write(path: string, contents: string, mode = 0o644): void {
    mkdirSync(dirname(join(this.#directory, path)), { recursive: true, mode: 0o755 })
    writeFileSync(join(this.#directory, path), contents, { mode })
  }

  /** Creates the host that the ssh destination `name` leads to. Any other destination is unreachable. */
  add(name: string, peer: string): void {
    this.#write(`${name}/etc/peer.yaml`, `data: ${join(this.#directory, name)}\nsandbox: auto\nallow: []\n`)
    this.#write(`${name}/peer.key`, '')
    this.#write(`${name}/id`, peer)
    this.#write(`${name}/${PACKAGE}/package.json`, '{ "type": "module" }')
    this.#write(`${name}/${PACKAGE}/dist/node/library/program/host-variables.js`, `export * from '${PARSER}'`)
    mkdirSync(join(this.#directory, name, 'opt/current/bin'))
    symlinkSync(process.execPath, join(this.#directory, name, 'opt/current/bin/node'))
  }

  /** Returns where a host has a file of /etc/upstart-peer. */
  path(host: string, name: string): string {
    return join(this.#directory, host, 'etc', name)
  }

  read(host: string, name: string): string {
    return readFileSync(this.path(host, name), 'utf8')
  }

  /** The scripts that have run, and the arguments of the stand-ins. */
  get commands(): string {
    return readFileSync(join(this.#directory, 'commands'), 'utf8')
  }

  close(): void {
    process.env['PATH'] = this.#path
  }
}
