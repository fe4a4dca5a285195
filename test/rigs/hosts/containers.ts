/** Containers of one machine with a published port each, started by the commands of docs/tasks/installing.md. */
import type { Member } from '../../harness/audit.ts'
import { shell } from './machine.ts'
import { commandsUnder, GROUP, idIn, OPERATOR, PORT, type Site, type SiteInit } from './site.ts'

export class Containers implements Site {
  readonly #init: SiteInit

  constructor(init: SiteInit) {
    this.#init = init
  }

  async start(): Promise<Member[]> {
    const first = await this.#run(1, null)
    const others: Member[] = []
    for (let number = 2; number <= this.#init.peers; number++) others.push(await this.#run(number, first.addresses[0]!))
    return [first, ...others]
  }

  async restart(at: number): Promise<void> {
    await shell(`podman restart --time 15 ${nameOf(at + 1)}`)
  }

  async logs(): Promise<string> {
    const names = Array.from({ length: this.#init.peers }, (_, at) => nameOf(at + 1))
    return await shell(...names.map((name) => `echo ${name}:; podman logs --tail 20 ${name} 2>&1 || true`))
  }

  /** Each has a port of its own on the machine, where the page has a machine for each. */
  async #run(number: number, bootstrap: string | null): Promise<Member> {
    const name = nameOf(number)
    const port = PORT + number - 1
    const shown = commandsUnder('Docker', { ADDRESS: OPERATOR }).filter((one) => /^docker (run|exec) /.test(one))
    const [run, exec] = shown.map((one) =>
      one
        .replace('docker', 'podman')
        .replaceAll('peer1', name)
        .replace(`${PORT}:${PORT}`, `${port}:${PORT}`)
        .replace(`/tcp/${PORT}`, `/tcp/${port}`)
        .replace('./root.json', this.#init.root)
    )
    const joining = bootstrap === null ? '' : `-e UPSTART_PEER_BOOTSTRAP=${bootstrap} `
    const command = run!.replace('--name', `${joining}--name`)
    this.#init.say(`$ ${command}\n$ ${exec}`)
    await shell(command)
    const peer = idIn(await shell(exec!))
    return { name, group: GROUP, peer, addresses: [`/ip4/${OPERATOR}/tcp/${port}/p2p/${peer}`] }
  }
}

const nameOf = (number: number): string => `peer${number}`
