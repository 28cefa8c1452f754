// A stand-in for a PKCS#11 module that links its own OpenSSL, reads `environ` and uses C++ streams. It prints what it finds.
#include <iostream>
#include <locale>
#include <sstream>

extern "C" {
extern char **environ;
// Node's executable exports a function with this name.
const char *OpenSSL_version(int) { return "its own OpenSSL"; }

unsigned long C_GetFunctionList(void **list) {
  static void *functions[69];
  *list = functions;
  std::ostringstream text;
  text << OpenSSL_version(0) << '|' << (environ == nullptr ? "no environment" : environ[0]) << '|';
  text << std::use_facet<std::ctype<char>>(std::locale()).toupper('a');
  std::cerr << "loaded" << std::endl;
  std::cout << text.str() << std::endl;
  return 0;
}
}
