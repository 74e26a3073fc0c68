// This file turns an event's detail or a reminder's body into JSON text, and names the part that has no JSON form.

package bascule

import (
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"unicode/utf8"
)

// This also ends the search in a value that contains itself.
const pathMaxDepth = 16

// jsonText passes text on as it is. Errors call the value by its name.
func jsonText(name string, value any) (string, error) {
	var text string
	switch value := value.(type) {
	case string:
		text = value
	case []byte:
		text = string(value)
	case json.RawMessage:
		text = string(value)
	default:
		var encoded strings.Builder
		encoder := json.NewEncoder(&encoded)
		// Escapes would count towards the size limit.
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(value); err != nil {
			message := fmt.Sprintf("%s%s cannot be written as JSON: %v", name, faultyPath(reflect.ValueOf(value), pathMaxDepth), err)
			return "", &Error{Kind: KindContext, Message: message, cause: err}
		}
		text = strings.TrimSuffix(encoded.String(), "\n")
	}
	if !utf8.ValidString(text) {
		return "", unusable(name, "is not valid UTF-8; convert it, or encode binary data as base64")
	}
	return text, nil
}

// faultyPath returns a path such as .items[2].price, since the errors of encoding/json have none.
func faultyPath(value reflect.Value, depth int) string {
	if depth == 0 {
		return ""
	}
	for step, part := range parts(value) {
		if _, err := json.Marshal(part.Interface()); err != nil {
			return step + faultyPath(part, depth-1)
		}
	}
	return ""
}

// parts yields what encoding/json would write below value, each with its step of the path.
func parts(value reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		switch value.Kind() {
		case reflect.Interface, reflect.Pointer:
			if !value.IsNil() {
				yield("", value.Elem())
			}
		case reflect.Map:
			for key, part := range value.Seq2() {
				if !yield(fmt.Sprintf(".%.64s", fmt.Sprint(key)), part) {
					return
				}
			}
		case reflect.Slice, reflect.Array:
			for at := range value.Len() {
				if !yield(fmt.Sprintf("[%d]", at), value.Index(at)) {
					return
				}
			}
		case reflect.Struct:
			for field, part := range value.Fields() {
				if field.IsExported() && field.Tag.Get("json") != "-" && !yield("."+field.Name, part) {
					return
				}
			}
		}
	}
}
