/** Podman with images, containers and networks of its own, apart from those of the machine's users; and the image of a peer. */
import { copyFile, mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { CACHE, type Image } from './image.ts'
import { shell } from './machine.ts'

const ROOT = join(import.meta.dirname, '../../..')
/** That of the cache, which containers read their images from. */
const IMAGES = join(CACHE, 'images')
/** What the Dockerfile begins with. No registry of images is asked: it is made of the hosts' disk. */
const BASE = 'docker.io/library/node:26-slim'

/** Variables for podman, whose files are in the directory. @param images where it keeps images */
async function settings(directory: string, images: string): Promise<Record<string, string>> {
  await mkdir(join(directory, 'networks'), { recursive: true })
  const conf = join(directory, 'containers.conf')
  const storage = join(directory, 'storage.conf')
  await writeFile(
    conf,
    `[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
runtime = "runc"
lock_type = "file"
tmp_dir = "${join(directory, 'tmp')}"
[network]
network_config_dir = "${join(directory, 'networks')}"
`
  )
  const shared = images === IMAGES ? '' : `[storage.options]\nadditionalimagestores = ["${IMAGES}"]\n`
  await writeFile(
    storage,
    `[storage]\ndriver = "overlay"\ngraphroot = "${images}"\nrunroot = "${join(directory, 'run')}"\n${shared}`
  )
  return { CONTAINERS_CONF: conf, CONTAINERS_STORAGE_CONF: storage }
}

/** Builds the image by the Dockerfile, and has podman run containers of it in the directory. */
export async function makeContainerImage(
  directory: string,
  { layers, package: file }: Image,
  say: (line: string) => void
): Promise<void> {
  say('building the image')
  const [node, debian] = layers
  const context = join(directory, 'context')
  await mkdir(context)
  await copyFile(file, join(context, basename(file)))
  // Podman goes on using the first directories that it is given with a store.
  Object.assign(process.env, await settings(join(CACHE, 'podman'), IMAGES))
  await shell(
    `podman image exists local/debian || tar -C ${debian} -c . | podman import - local/debian`,
    `printf 'FROM localhost/local/debian\\nCOPY . /\\nRUN useradd --uid 1000 --create-home node && rm /usr/bin/bwrap\\n' |
       podman build --tag ${BASE} --file - ${node}`,
    `podman build --network host --tag upstart-peer --file ${join(ROOT, 'scripts/deploy/Dockerfile')} ${context}`,
    'podman image prune --force'
  )
  Object.assign(process.env, await settings(join(directory, 'podman'), join(directory, 'podman/storage')))
}
