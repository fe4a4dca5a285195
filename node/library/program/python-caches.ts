/** Recognizes the files into which Python compiles modules. Python writes them whenever it likes, and they hold no data. */

/** The name of the directory that holds the caches of the modules next to it. */
export const PYTHON_CACHES = '__pycache__'

const CACHE = /^(.*\/)?__pycache__\/([^/.]+)(\.[^/]+)?\.pyc$/

/** Returns the path of the module from which a cache was compiled, or undefined for any other file. */
export function sourceOfCache(path: string): string | undefined {
  const [, directory = '', module] = CACHE.exec(path) ?? []
  return module === undefined ? undefined : `${directory}${module}.py`
}

export const isPythonCache = (path: string): boolean => CACHE.test(path)
