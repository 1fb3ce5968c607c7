// The TypeScript part of scripts/check_api.py.
//
//     node api.mjs snapshot PACKAGE FOLDER
//     node api.mjs compare RELEASED CURRENT

import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'

import ts from 'typescript'

const ENTRIES = ['index.d.ts', 'testing.d.ts']

function load(...folders) {
  const files = folders.flatMap((folder) => ENTRIES.map((entry) => join(folder, entry)))
  const typeRoots = [fileURLToPath(new URL('../node_modules/@types', import.meta.url))]
  return ts.createProgram(files, { strict: true, lib: ['lib.esnext.d.ts'], types: ['node'], typeRoots })
}

/** Private members are dropped, because the compiler never considers two classes that have them compatible. */
function snapshot(packageFolder, folder) {
  const dist = join(packageFolder, 'dist')
  const printer = ts.createPrinter({ removeComments: true })
  for (const source of load(dist).getSourceFiles()) {
    if (!source.fileName.startsWith(dist)) continue
    const file = join(folder, relative(dist, source.fileName))
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, printer.printFile(source).replace(/^ *(#private|(private|protected) (?!constructor)).*\n/gm, ''))
  }
}

function compare(released, current) {
  const program = load(released, current)
  const checker = program.getTypeChecker()
  const resolve = (symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol)
  const exportsOf = (file) => checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))
  const signaturesOf = (type) => [...type.getCallSignatures(), ...type.getConstructSignatures()]
  const isOurs = (symbol) => symbol.declarations?.some((node) => node.getSourceFile().fileName.startsWith(released))
  const visited = new Map()

  function compareMembers(path, before, after, compareMember) {
    for (const old of before) {
      const now = after.find((symbol) => symbol.name === old.name)
      if (now) compareMember(`${path}.${old.name}`, resolve(old), resolve(now))
      else console.log(`${path}.${old.name} was removed`)
    }
  }

  function compareSymbols(path, old, now) {
    if (old.flags & ts.SymbolFlags.Value) {
      if (!(now.flags & ts.SymbolFlags.Value)) console.log(`${path} is no longer a value`)
      else compareTypes(path, checker.getTypeOfSymbol(old), checker.getTypeOfSymbol(now))
    }
    if (old.flags & ts.SymbolFlags.Type) {
      compareTypes(path, checker.getDeclaredTypeOfSymbol(old), checker.getDeclaredTypeOfSymbol(now))
    }
  }

  /** Assignability alone would accept the removal of an optional property or of a parameter. */
  function compareTypes(path, old, now) {
    if (old === now || old.isTypeParameter() || visited.get(old) === now) return
    visited.set(old, now)
    const related = (one, other) => checker.isTypeAssignableTo(one, other) || checker.isTypeAssignableTo(other, one)
    for (const variant of old.isUnion() ? old.types : [old]) {
      const candidates = (now.isUnion() ? now.types : [now]).filter((type) => related(variant, type))
      const match = candidates.find((type) => type.symbol?.name === variant.symbol?.name) ?? candidates[0]
      if (!match) console.log(`${path} is no longer compatible with ${checker.typeToString(variant)}`)
      const successor = match ?? now
      compareMembers(path, variant.getProperties().filter(isOurs), successor.getProperties(), compareSymbols)
      compareSignatures(path, signaturesOf(variant), signaturesOf(successor))
    }
  }

  /** Overloads are paired by position, so add new ones last. */
  function compareSignatures(path, before, after) {
    before.forEach((old, overload) => {
      const now = after[overload] ?? after.at(-1)
      if (!now || now.parameters.length < old.parameters.length || now.minArgumentCount > old.minArgumentCount) {
        console.log(`${path} no longer accepts ${checker.signatureToString(old)}`)
      } else if (!old.typeParameters) {
        old.parameters.forEach((it, index) => compareSymbols(`${path}(${it.name})`, it, now.parameters[index]))
        compareTypes(`${path}()`, old.getReturnType(), now.getReturnType())
      }
    })
  }

  for (const entry of ENTRIES) {
    const [before, after] = [released, current].map((folder) => exportsOf(join(folder, entry)))
    compareMembers(entry.replace('.d.ts', ''), before, after, compareSymbols)
  }
}

const commands = { snapshot, compare }
const [command, ...paths] = process.argv.slice(2)
commands[command](...paths)
