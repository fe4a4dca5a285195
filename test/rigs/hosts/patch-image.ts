/**
 * The disks of `scripts/hosts --on patches` and `--on virtual`. The hosts have Redis, `libssl3` and a kernel from Debian's main
 * archive, and a local repository with their security updates. The ARM64 machine has only a kernel, BusyBox and Node's libraries.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type Image, layer, runInLayer } from './image.ts'
import { shell } from './machine.ts'
import { openArchives } from './packaged-services.ts'

export const OLDER = '/srv/older'
export const REPOSITORY = '/srv/repository'
export const SECURITY = '/srv/security'
export const UPDATES = '/srv/updates'
const KERNEL = 'linux-image-cloud-amd64'
/** An emulated machine would spend many minutes on the usual initramfs. */
const INSTALLED = ['redis-server', 'udev', 'tiny-initramfs', KERNEL]
const ARM_PACKAGES = ['busybox-static', 'libc6', 'libstdc++6', 'libgcc-s1', 'libatomic1', 'linux-image-cloud-arm64']

/** A shell command that writes the index of the packages in the working directory. */
export const INDEX = `for file in *.deb; do dpkg-deb --field $file; printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' $file $(wc -c <$file) "$(sha256sum $file)"; done >Packages`

/** The suite is named after the directory. apt reads a changed index only if this file changes too. */
const RELEASE = `printf 'Suite: stable-%s\\nDate: %s\\nSHA256:\\n %.64s %s Packages\\n' "$(basename $PWD)" "$(date -Ru)" "$(sha256sum Packages)" $(wc -c <Packages) >Release`

/**
 * Builds a version of a package into a repository.
 * @param contents a command that fills the directory `package`. dpkg forgets a package that has no file of its own.
 */
export const publish = (
  repository: string,
  name: string,
  version: number,
  contents = `touch package/usr/lib/${name}`
): string[] => [
  `rm -rf package; mkdir -p package/DEBIAN package/usr/lib ${repository}; ${contents}`,
  `printf 'Package: ${name}\\nVersion: ${version}\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' >package/DEBIAN/control`,
  `dpkg-deb --build package ${repository}/${name}_${version}.deb`,
  `(cd ${repository}; ${INDEX}; ${RELEASE})`
]

const INSTALL = `printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d
chmod 755 / /usr/sbin/policy-rc.d
mkdir /etc/tiny-initramfs
printf 'AUTO_MODULES=no\\nMICROCODE=no\\nINCLUDE_MODULES=virtio_pci,virtio_blk\\n' >/etc/tiny-initramfs/tiny-initramfs.conf
echo 'deb [trusted=yes] copy:${REPOSITORY} ./' >/etc/apt/sources.list
apt-get install -qq --yes --no-install-recommends --allow-downgrades ${OLDER}/*.deb
rm /usr/sbin/policy-rc.d
systemctl disable redis-server
cd ${REPOSITORY}
${INDEX}
`

export async function makePatchImage(image: Image, say: (line: string) => void): Promise<Image> {
  const base = image.bare[0]!
  const patches = await layer('patches', [base, ...INSTALLED, INSTALL], async (target) => {
    say('downloading and installing Redis and a kernel (first run only)')
    const work = `${target}.work`
    try {
      const main = await openArchives('debian bookworm', join(target, OLDER), join(work, 'main'), base)
      await main('install', '--download-only', '--no-install-recommends', ...INSTALLED)
      await main('download', 'libssl3/bookworm')
      const updates = join(target, REPOSITORY)
      const security = await openArchives('debian-security bookworm-security', updates, join(work, 'security'), base)
      await security('download', 'libssl3', 'redis-server', 'redis-tools', KERNEL)
      await security('download', (await shell(`dpkg-deb --field ${updates}/${KERNEL}_*.deb Depends`)).split(' ')[0]!)
      await runInLayer(INSTALL, target, work, base)
    } finally {
      await rm(work, { recursive: true, force: true })
    }
  })
  return { ...image, bare: [patches, base] }
}

/** Returns a directory with the unpacked packages. None of their scripts has run, because that would need emulation. */
export const makeArmTree = (say: (line: string) => void): Promise<string> =>
  layer('arm', ARM_PACKAGES, async (target) => {
    say('downloading Debian for ARM64 (first run only)')
    await shell(
      `mmdebstrap --variant=extract --arch=arm64 --include=${ARM_PACKAGES.join()},tiny-initramfs bookworm ${target}`
    )
  })
