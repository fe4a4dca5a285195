/** Packs this checkout, and installs the archive into an empty project. This is the only step of the rig that uses the network. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { removeDirectory } from '../../harness/removal.ts'
import { copySources, FLAGS, manifestOf, ROOT } from '../../scripts/package-sources.ts'
import { PROJECT, RIG, run } from './project.ts'

const { devDependencies } = manifestOf(ROOT)
const DEPENDENCIES = {
  helia: '7.1.15',
  '@helia/bitswap': '4.0.19',
  '@helia/libp2p': '2.1.4',
  '@libp2p/bootstrap': '12.0.34',
  '@libp2p/kad-dht': '16.4.5',
  '@libp2p/noise': '17.0.3',
  '@libp2p/websockets': '10.1.21',
  '@libp2p/yamux': '8.0.3',
  multiformats: '14.0.8',
  // This is older than the locked version, and the package has to share it.
  libp2p: '3.5.2',
  '@types/node': devDependencies['@types/node'],
  ...Object.fromEntries(
    ['@libp2p/crypto', '@libp2p/identify', '@libp2p/peer-id', '@libp2p/ping', '@libp2p/tcp'].map((name) => [
      name,
      manifestOf(join(ROOT, 'node_modules', name)).version
    ])
  )
}

console.log('packing this checkout …')
removeDirectory(RIG)
mkdirSync(PROJECT, { recursive: true })
const sources = join(RIG, 'sources')
copySources(sources)
symlinkSync(join(ROOT, 'node_modules'), join(sources, 'node_modules'))
const [{ filename }] = JSON.parse(await run('npm', ['pack', '--json', '--pack-destination', RIG], sources))
removeDirectory(sources)

console.log(`installing ${filename} with Helia ${DEPENDENCIES.helia} and libp2p ${DEPENDENCIES.libp2p} …`)
const dependencies = { ...DEPENDENCIES, 'upstart-peer': `file:../${filename}` }
writeFileSync(join(PROJECT, 'package.json'), JSON.stringify({ private: true, type: 'module', dependencies }))
await run('npm', ['install', ...FLAGS, '--ignore-scripts'], PROJECT)
