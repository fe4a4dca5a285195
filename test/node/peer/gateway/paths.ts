/** The paths that a request to a `--proxy` listener can take (SPEC Y8). */
export const PATHS = ['passed through', 'translated', 'remote', 'remote and translated'] as const
export type Path = (typeof PATHS)[number]

export const isTranslated = (path: Path): boolean => path.endsWith('translated')
