/** Splits a built module into the parts that came from the author's source files. */

/** Matches the comment that the bundler emits before the code of each source file. */
const HEADING = /^\/\/ (\S+\.(?:[cm]?[jt]sx?|json))$/m
const FOREIGN = /^(upstart-peer:|generated:|program:)|node_modules\//
/** Matches what `class-names.ts` adds to a class. Releases up to 0.10.0 build the same source without it. */
const RESTORED_NAME = / static \{ Object\.defineProperty\(this, "name", \{ value: "[^"]*" \}\); \}$/gm

/** Returns a map from each source file's path, relative to `upgrade.ts`, to the code built from that file. */
export function sourceParts(module: string): Map<string, string> {
  const [, ...pieces] = module.replace(/^export \{\n[^}]*\};\n(\/\/# sourceMappingURL=.*\n)?$/m, '').split(HEADING)
  const parts = new Map<string, string>()
  for (let at = 0; at < pieces.length; at += 2) {
    const path = pieces[at]!
    if (!FOREIGN.test(path)) parts.set(path, (parts.get(path) ?? '') + pieces[at + 1]!.replaceAll(RESTORED_NAME, ''))
  }
  return parts
}
