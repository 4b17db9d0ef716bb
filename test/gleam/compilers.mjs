// compilers.mjs: the two forms in which the tests can have Gleam's compiler. Each makes a function that takes modules
// [{ name, text }], and returns { files: [[name, Erlang]], warnings } or { error }. Both write below the folder `out`.
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { forOldCompiler } from './source.mjs'

const toml = 'name = "remora"\nversion = "1.0.0"\n'
const dependencies = '[dependencies]\n' + ['stdlib', 'erlang', 'otp'].map((name) => `gleam_${name} = ">= 0.1.0"\n`).join('')

// The program `gleam`, as users have it.
export function program(gleam, out, libraries) {
  const cwd = path.join(out, 'package')
  const made = path.join(cwd, 'out/_gleam_artefacts')
  return (sources) => {
    fs.rmSync(cwd, { recursive: true, force: true })
    for (const { name, text } of sources) {
      const file = path.join(cwd, `src/${name}.gleam`)
      fs.mkdirSync(path.dirname(file), { recursive: true })
      fs.writeFileSync(file, text)
    }
    fs.writeFileSync(path.join(cwd, 'gleam.toml'), toml + dependencies)
    const words = 'compile-package --target erlang --no-beam --package . --out out --lib'.split(' ').concat(libraries)
    const { status, stderr, error } = spawnSync(gleam, words, { cwd, encoding: 'utf8' })
    if (status !== 0) return { error: error?.message ?? stderr }
    const names = fs.readdirSync(made).filter((name) => name.endsWith('.erl'))
    return { files: names.map((name) => [name, fs.readFileSync(path.join(made, name))]), warnings: stderr }
  }
}

// Gleam 0.30 as WebAssembly, for a machine that has only Debian and npm. It gives no warnings.
export async function old(folder, out) {
  // The file says "module" in no way that Node 18 hears, so it is given the name that does.
  const copy = path.join(out, 'gleam_wasm.mjs')
  fs.copyFileSync(path.join(folder, 'gleam_wasm.js'), copy)
  const wasm = await import(pathToFileURL(path.resolve(copy)))
  wasm.initSync(fs.readFileSync(path.join(folder, 'gleam_wasm_bg.wasm')))
  wasm.init(false)
  return (sources) => {
    const sourceFiles = { '/gleam.toml': toml }
    for (const { name, text } of sources) sourceFiles[`/src/${name}.gleam`] = forOldCompiler(text)
    const { Ok, Err } = wasm.compile({ target: 'erlang', mode: 'Dev', dependencies: [], sourceFiles })
    return Ok ? { files: [...Ok].map(([file, text]) => [path.basename(file), text]), warnings: '' } : { error: Err }
  }
}
