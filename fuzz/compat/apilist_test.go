//go:build full

package compat

import (
	"cmp"
	"fmt"
	"go/types"
	"iter"
	"reflect"
	"slices"
	"strings"
)

// apiList describes exported identifiers, one fact a line, in the style of the api directory of Go itself.
//
// A promised type has the name under which it was first released, so it may move if an alias stays behind. A type that
// the promised names only reach is named without its import path, so its package may move.
type apiList struct {
	declared facts // what a released list holds
	implied  facts // weaker facts that follow, such as a pointer having the methods of its value

	module  string
	names   map[*types.TypeName]string // of the promised types
	reached []*types.TypeName          // the module's other types, once they are being described
}

// listAPI describes the promised objects and the types that they reach. The type names of released, which may be nil,
// take precedence over today's.
func listAPI(promised []types.Object, released facts) *apiList {
	l := &apiList{declared: facts{}, implied: facts{}, names: map[*types.TypeName]string{}}
	for _, obj := range promised {
		l.module, _, _ = strings.Cut(obj.Pkg().Path(), "/")
		if named := definedType(obj); named != nil && released[fullName(obj)+" type"] {
			l.names[named.Obj()] = fullName(obj)
		}
	}
	for _, obj := range promised {
		named := definedType(obj)
		if named == nil || l.names[named.Obj()] != "" || !l.isOwn(named.Obj()) {
			continue
		}
		if named.Obj() == obj || !slices.Contains(promised, types.Object(named.Obj())) {
			l.names[named.Obj()] = fullName(obj)
		}
	}
	for _, obj := range promised {
		l.object(fullName(obj), obj)
	}
	return l
}

func exported(pkgs []*types.Package) (objects []types.Object) {
	for _, p := range pkgs {
		for _, name := range p.Scope().Names() {
			if obj := p.Scope().Lookup(name); obj.Exported() {
				objects = append(objects, obj)
			}
		}
	}
	return objects
}

func fullName(obj types.Object) string {
	if obj.Pkg() == nil {
		return obj.Name()
	}
	return obj.Pkg().Path() + "." + obj.Name()
}

// definedType returns the defined type that obj names. It returns nil for an instance of a generic type, and for an
// object that is no type.
func definedType(obj types.Object) *types.Named {
	_, isType := obj.(*types.TypeName)
	if named, ok := types.Unalias(obj.Type()).(*types.Named); ok && isType && named.TypeArgs().Len() == 0 {
		return named
	}
	return nil
}

// isOwn reports whether the module declares a type.
func (l *apiList) isOwn(obj *types.TypeName) bool {
	return obj.Pkg() != nil && strings.HasPrefix(obj.Pkg().Path(), l.module+"/")
}

// subject returns the name that a fact is about.
func subject(fact string) string {
	name, _, _ := strings.Cut(fact, " ")
	return name
}

// breaks returns the facts of released that no longer hold.
func (l *apiList) breaks(released facts) []string {
	return slices.DeleteFunc(missing(released, l.declared), func(line string) bool { return l.implied[line] })
}

func (l *apiList) object(name string, obj types.Object) {
	switch obj := obj.(type) {
	case *types.Const:
		l.declared.add("%s const %s = %s", name, l.typ(obj.Type()), obj.Val().ExactString())
	case *types.Var:
		l.declared.add("%s var %s", name, l.typ(obj.Type()))
	case *types.Func:
		l.declared.add("%s func%s", name, l.signature(obj.Signature()))
	case *types.TypeName:
		named := definedType(obj)
		if named == nil || l.names[named.Obj()] != name {
			l.declared.add("%s alias of %s", name, l.typ(obj.Type()))
			return
		}
		l.declared.add("%s type", name)
		l.members(name, named)
	}
}

// members describes what a program can do with a defined type.
func (l *apiList) members(name string, t *types.Named) {
	if t.TypeParams().Len() > 0 {
		l.declared.add("%s has type parameters %s", name, l.typeParams(t.TypeParams()))
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		l.declared.add("%s is struct", name)
		if types.Comparable(t) {
			l.declared.add("%s is comparable", name)
		}
		l.fields(name, t, u)
	case *types.Interface:
		l.declared.add("%s is interface { %s }", name, strings.Join(methodNames(u), ", "))
	default:
		l.declared.add("%s is %s", name, l.typ(u))
	}
	ofValue := types.NewMethodSet(t)
	for m := range ofValue.Methods() {
		if m.Obj().Exported() {
			sig := l.signature(m.Type().(*types.Signature))
			l.declared.add("%s.%s method%s", name, m.Obj().Name(), sig)
			l.implied.add("%s.%s pointer method%s", name, m.Obj().Name(), sig)
		}
	}
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if m.Obj().Exported() && ofValue.Lookup(nil, m.Obj().Name()) == nil {
			l.declared.add("%s.%s pointer method%s", name, m.Obj().Name(), l.signature(m.Type().(*types.Signature)))
		}
	}
}

// methodNames lists what an implementation of an interface needs. Any new name breaks the existing implementations.
func methodNames(t *types.Interface) (names []string) {
	for m := range t.Methods() {
		if m.Exported() {
			names = append(names, m.Name())
		} else {
			names = append(names, "unexported")
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// fields describes the exported fields of a struct. A direct field must stay direct, because composite literals name
// it. A promoted field may become direct.
func (l *apiList) fields(name string, t types.Type, s *types.Struct) {
	for i := range s.NumFields() {
		if f := s.Field(i); f.Exported() {
			l.declared.add("%s.%s field %s", name, f.Name(), l.typ(f.Type()))
			l.implied.add("%s.%s promoted field %s", name, f.Name(), l.typ(f.Type()))
			if key, _, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ","); key != "" {
				l.declared.add("%s.%s has JSON key %s", name, f.Name(), key)
			}
		}
	}
	for _, field := range fieldNames(s, map[*types.Struct]bool{}) {
		obj, path, _ := types.LookupFieldOrMethod(t, true, nil, field)
		if f, ok := obj.(*types.Var); ok && len(path) > 1 {
			l.declared.add("%s.%s promoted field %s", name, field, l.typ(f.Type()))
		}
	}
}

// fieldNames lists the exported field names of s and of the structs that it embeds.
func fieldNames(s *types.Struct, seen map[*types.Struct]bool) (names []string) {
	seen[s] = true
	for f := range s.Fields() {
		if f.Exported() {
			names = append(names, f.Name())
		}
		inner := f.Type().Underlying()
		if p, ok := inner.(*types.Pointer); ok {
			inner = p.Elem().Underlying()
		}
		if embedded, ok := inner.(*types.Struct); ok && f.Embedded() && !seen[embedded] {
			names = append(names, fieldNames(embedded, seen)...)
		}
	}
	return names
}

// typ prints a type without aliases and parameter names. types.TypeString cannot rename types.
func (l *apiList) typ(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.Pointer:
		return "*" + l.typ(t.Elem())
	case *types.Slice:
		return "[]" + l.typ(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), l.typ(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", l.typ(t.Key()), l.typ(t.Elem()))
	case *types.Chan:
		prefix := map[types.ChanDir]string{types.SendRecv: "chan", types.SendOnly: "chan<-", types.RecvOnly: "<-chan"}
		return fmt.Sprintf("%s(%s)", prefix[t.Dir()], l.typ(t.Elem()))
	case *types.Signature:
		return "func" + l.signature(t)
	case *types.TypeParam:
		return fmt.Sprintf("$%d", t.Index())
	case *types.Union:
		return join(t.Terms(), " | ", func(term *types.Term) string {
			if term.Tilde() {
				return "~" + l.typ(term.Type())
			}
			return l.typ(term.Type())
		})
	case *types.Struct:
		field := func(f *types.Var) string { return f.Name() + " " + l.typ(f.Type()) }
		return "struct{" + join(t.Fields(), "; ", field) + "}"
	case *types.Interface:
		text := join(t.Methods(), "; ", func(m *types.Func) string { return m.Name() + l.signature(m.Signature()) })
		if !t.IsMethodSet() {
			text += join(t.EmbeddedTypes(), "; ", l.typ)
		}
		return "interface{" + text + "}"
	case *types.Named:
		return l.named(t)
	default:
		return t.String()
	}
}

// named prints a defined type. It also describes one of the module that is not promised by name.
func (l *apiList) named(t *types.Named) string {
	obj := t.Obj()
	name := cmp.Or(l.names[obj], fullName(obj))
	if l.names[obj] == "" && l.isOwn(obj) {
		name = "unexported"
		if obj.Exported() {
			name = obj.Pkg().Name() + "." + obj.Name()
		}
		if !slices.Contains(l.reached, obj) {
			l.reached = append(l.reached, obj)
			l.members(name, t.Origin())
		}
	}
	if t.TypeArgs().Len() > 0 {
		name += "[" + join(t.TypeArgs().Types(), ", ", l.typ) + "]"
	}
	return name
}

func (l *apiList) typeParams(list *types.TypeParamList) string {
	return "[" + join(list.TypeParams(), ", ", func(p *types.TypeParam) string { return l.typ(p.Constraint()) }) + "]"
}

func (l *apiList) signature(s *types.Signature) (text string) {
	typeOf := func(v *types.Var) string { return l.typ(v.Type()) }
	if s.TypeParams().Len() > 0 {
		text = l.typeParams(s.TypeParams())
	}
	text += "(" + join(s.Params().Variables(), ", ", typeOf)
	if s.Variadic() {
		text += "..."
	}
	text += ")"
	if s.Results().Len() > 0 {
		text += " (" + join(s.Results().Variables(), ", ", typeOf) + ")"
	}
	return text
}

func join[T any](items iter.Seq[T], separator string, format func(T) string) string {
	var parts []string
	for item := range items {
		parts = append(parts, format(item))
	}
	return strings.Join(parts, separator)
}
