/** Finds native code that was built for another platform than the hosts have, such as packages that were installed on a laptop. */
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { packageOf } from '../pack/file-trees.ts'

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
function platformOf(path: string, contents: Buffer): string | undefined {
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

const PLATFORM_WORDS =
  /[-_.]?(linux(musl)?|darwin|macos|win(32|dows)?|android|x86[-_]64|x64|amd64|aarch64|arm(64|v\d+l?)?|ia32|i[36]86|x86|universal|gnu|musl|msvc)(?![a-z])/gi

/**
 * Names the group of files that are alternatives for different platforms. A package often brings builds for all platforms, or
 * has one sibling package for each.
 */
const familyOf = (path: string, installedIn: string | null): string => {
  const inPackage = installedIn === null ? undefined : path.slice(installedIn.length + 1).split('/')[0]
  return (packageOf(path) ?? inPackage ?? path).replaceAll(PLATFORM_WORDS, '')
}

/**
 * @param architectures the CPU architectures of the hosts
 * @throws Refusal if a package or a program has native code, but none for one of the architectures
 */
export function checkNativeCode(
  files: readonly { path: string; tree: string | null; contents?: Buffer }[],
  architectures: readonly string[]
): void {
  const native = files.flatMap(({ path, tree, contents }) => {
    const platform = contents && platformOf(path, contents)
    return platform === undefined ? [] : [{ path, platform, family: familyOf(path, tree) }]
  })
  const families = [...Map.groupBy(native, ({ family }) => family).values()]
  for (const wanted of architectures.map((architecture) => `Linux ${architecture}`)) {
    const foreign = families.filter((builds) => builds.every(({ platform }) => platform !== wanted)).flat()
    if (foreign.length === 0) continue
    const listed = formatSome(foreign.map(({ path, platform }) => `${path} (${platform})`))
    throw new Refusal('Usage', `the service runs on ${wanted}, but has native code for another platform: ${listed}`, {
      fix: `run "upstart deploy" with a fresh build on ${wanted}, for example in CI, or add the files to "exclude" if the service does not use them`
    })
  }
}
