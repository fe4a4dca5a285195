/**
 * Records that a version has the same code as an earlier version. For example, a rollback restores version 1 as
 * version 3, and version 4 reintroduces version 2. The earlier version is encoded in the name of the object's module, because
 * manifests cannot gain new fields.
 */

/**
 * Builds a module path such as './Notes.as-2.object.js'.
 * @param release the earlier version with the same code, or undefined if there is none
 */
export const moduleOfRelease = (name: string, release: number | undefined, suffix: string): string =>
  `./${name}${release === undefined ? '' : `.as-${release}`}.${suffix}.js`

/** Returns the earlier version that is encoded in a module's name, or undefined if there is none. */
export function releaseOf(module: string): number | undefined {
  const [, version] = /\.as-(\d+)\.(object|class)\.js$/.exec(module) ?? []
  return version === undefined ? undefined : Number(version)
}
