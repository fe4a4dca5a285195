/** Finds native code that was built for another platform than the hosts have, such as packages that were installed on a laptop. */
import { UsageRefusal } from '../../../src/errors.ts'
import { describeFiles } from '../pack/checks/secrets.ts'
import { packageOf } from '../pack/programs/file-trees.ts'
import { type InstalledPackage, InstalledPackages, isForTests, type PackageFile } from './installed-packages.ts'

const ELF = 0x7f454c46
const ELF_BIG_ENDIAN = 2
const ELF_MACHINE_AT = 18
/** The machine numbers of ELF, with the names that Node gives to the architectures. */
const MACHINES: Readonly<Record<number, string>> = {
  3: 'ia32',
  21: 'ppc64',
  22: 's390x',
  40: 'arm',
  62: 'x64',
  183: 'arm64',
  243: 'riscv64',
  258: 'loong64'
}
const MACH_O: ReadonlySet<number> = new Set([0xcffaedfe, 0xcefaedfe])
/** A universal binary begins like a Java class. Its count of architectures is far lower than any version number of Java. */
const UNIVERSAL = 0xcafebabe
const MAX_UNIVERSAL_PARTS = 20
/** Many portable packages contain `.exe` launchers, and .NET uses `.dll` on Linux too. Only these files are certainly for Windows. */
const WINDOWS_MODULE = /\.(node|pyd)$/

/** Returns the platform of a native program or library, or undefined for any other file. */
export function platformOf(path: string, contents: Buffer): string | undefined {
  if (contents.length < ELF_MACHINE_AT + 2) return undefined
  const magic = contents.readUInt32BE(0)
  if (magic === ELF) {
    const machine =
      contents[5] === ELF_BIG_ENDIAN ? contents.readUInt16BE(ELF_MACHINE_AT) : contents.readUInt16LE(ELF_MACHINE_AT)
    // Other machines are devices, such as GPUs, whose code a host only passes on.
    return MACHINES[machine] === undefined ? undefined : `Linux ${MACHINES[machine]}`
  }
  if (MACH_O.has(magic) || (magic === UNIVERSAL && contents.readUInt32BE(4) < MAX_UNIVERSAL_PARTS)) return 'macOS'
  return WINDOWS_MODULE.test(path) && contents.toString('latin1', 0, 2) === 'MZ' ? 'Windows' : undefined
}

const SYSTEM_NAMES = 'linux(musl)?|darwin|mac(osx?)?|osx|win(32|64|dows)?|android|(free|open|net)bsd|sunos'
const CPU_NAMES =
  'x86[-_]64|x64|amd64|aarch64|arm(64|v\\d+l?)?|ia32|i[36]86|x86|ppc64(le)?|s390x|riscv64|loong64|universal'
const ABI_NAMES = '(gnu|musl)?(eabi(hf)?)|gnu|glibc|musl|msvc'
const PLATFORM_WORDS = new RegExp(`[-_.+]?(?<![a-z])(${SYSTEM_NAMES}|${CPU_NAMES}|${ABI_NAMES})(?![a-z])`, 'gi')
const SYSTEM_WORD = new RegExp(`(?<![a-z])(${SYSTEM_NAMES})(?![a-z])`, 'i')
/** The extensions of code that is loaded into the service's own process. */
const LIBRARY = /\.(node|pyd|bundle|dylib|so(\.\d+)*)$/

const withoutPlatform = (name: string): string => name.replaceAll(PLATFORM_WORDS, '').replaceAll(/\/+/g, '/')

/**
 * Names the group of files that are alternatives for different platforms. A package often brings builds for all platforms, or
 * has one sibling package for each.
 */
function familyOf({ path, tree }: PackageFile, owner: InstalledPackage | undefined): string {
  const inTree = tree === null ? undefined : path.slice(tree.length + 1).split('/')[0]
  return withoutPlatform(owner?.name ?? packageOf(path) ?? inTree ?? path.replace(LIBRARY, ''))
}

const excludesLinux = (systems: readonly string[]): boolean =>
  systems.includes('!linux') || (!systems.includes('linux') && systems.some((one) => !one.startsWith('!')))

/** Whether npm would leave a package out on Linux and install nothing in its place, as with `fsevents`. */
function isSkippedOnLinux({ name, systems = [] }: InstalledPackage, packages: InstalledPackages): boolean {
  if (!excludesLinux(systems)) return false
  const users = packages.listManifests().filter((one) => name in one.dependencies || name in one.optionalDependencies)
  const isSubstitute = (other: string): boolean =>
    /linux/.test(other) && withoutPlatform(other) === withoutPlatform(name)
  const canDoWithout = users.map(
    ({ optionalDependencies: optional }) => name in optional && !Object.keys(optional).some(isSubstitute)
  )
  return canDoWithout.length > 0 && canDoWithout.every(Boolean)
}

/** Whether a package works on Linux although it has no build of this file for the hosts. */
function isDispensable(path: string, owner: InstalledPackage, packages: InstalledPackages): boolean {
  const inner = path.startsWith(`${owner.root}/`) ? path.slice(owner.root.length + 1) : path
  if (owner.platforms === 'any' || isForTests(path, owner)) return true
  // A portable package keeps a helper for one system under the name of that system, and starts it only there.
  if (owner.platforms === 'same') return !LIBRARY.test(inner) && SYSTEM_WORD.test(inner)
  return isSkippedOnLinux(owner, packages)
}

/**
 * @param architectures the CPU architectures of the hosts
 * @throws Refusal that lists all native files of the packages and programs that have no build for one of the architectures
 */
export function checkNativeCode(files: readonly PackageFile[], architectures: readonly string[]): void {
  if (files.every(({ facts }) => facts?.platform === undefined)) return
  const packages = new InstalledPackages(files)
  const native = files.flatMap((file) => {
    const platform = file.facts?.platform
    if (platform === undefined) return []
    const owner = packages.ownerOf(file)
    return [{ path: file.path, platform, owner, family: familyOf(file, owner) }]
  })
  const families = [...Map.groupBy(native, ({ family }) => family).values()]
  const lacking: string[] = []
  const foreign = new Map<string, string>()
  for (const wanted of architectures.map((architecture) => `Linux ${architecture}`)) {
    const needed = families
      .filter((builds) => builds.every(({ platform }) => platform !== wanted))
      .flat()
      .filter(({ path, owner }) => owner === undefined || !isDispensable(path, owner, packages))
    if (needed.length > 0) lacking.push(wanted)
    for (const { path, platform } of needed) foreign.set(path, platform)
  }
  if (lacking.length === 0) return
  const hosts = lacking.join(' and ')
  const problem = `the service runs on ${hosts}, but has native code for another platform: ${describeFiles(foreign)}`
  throw new UsageRefusal('WrongPlatform', problem, {
    fix: `run "upstart deploy" with a fresh build on ${hosts}, for example in CI, or add the files to "exclude" if the service does not use them`
  })
}
