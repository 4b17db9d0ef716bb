# A user's project, which knows remora only through find_package. Tests copy it next to a calc.cpp.
cmake_minimum_required(VERSION 3.25)
project(outside LANGUAGES CXX)
find_package(remora 0.8 REQUIRED)
add_executable(calc calc.cpp)
target_link_libraries(calc PRIVATE remora::remora)
